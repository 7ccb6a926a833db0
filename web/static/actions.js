// Actions on services and stacks, shared by all views.

import { act, posting } from "./api.js";
import { cluster } from "./cluster.js";
import { form } from "./form.js";
import { imageOf, plural } from "./parts.js";
import { confirmPlan } from "./plan.js";
import { withSeen } from "./transport.js";

const pathOf = (service, action) => `/api/services/${service.id}/${action}`;

/** Returns a form's subject: the fields for the service as it is now. */
export const editing = (service, fieldsOf) => () => {
  const current = cluster.get("service", service.id);
  return current && { version: current.version, fields: fieldsOf(current) };
};

function replicasField(service) {
  const { mode = {} } = service.spec;
  const count = mode.kind === "replicated-job" ? mode.total_completions : mode.replicas;
  return [{ name: "replicas", label: "Replicas", type: "number", value: String(count ?? 1), min: 0, max: 100000, required: true }];
}

export function scale(service) {
  const { name, autoscale } = service.spec;
  const post = posting(pathOf(service, "scale"), ({ replicas }) => `Scaling ${name} to ${plural(replicas, "replica")}.`);
  return form(`Scale ${name}`, editing(service, replicasField), {
    yes: "Scale",
    text: autoscale && `Autoscaling decides the count, between ${autoscale.min ?? 1} and ${autoscale.max ?? 10}. It starts from this one, and changes it again with the load.`,
    submit: ({ replicas }, more) => post({ replicas: Number(replicas) }, more),
  });
}

export function updateImage(service) {
  const imageField = (current) => [{ name: "image", label: "Image", value: imageOf(current).written, required: true }];
  const submit = posting(pathOf(service, "image"), ({ image }) => `Updating ${service.spec.name} to ${image}.`);
  return form(`Change the image of ${service.spec.name}`, editing(service, imageField), { yes: "Update", submit });
}

const planned = (action, yes, doing, danger) => (service) => confirmPlan(`${yes} ${service.spec.name}?`, "POST", pathOf(service, action), { yes, danger, seen: service.version, done: `${doing} ${service.spec.name}.` });
const immediate = (action, doing) => (service) => act("POST", withSeen(pathOf(service, action), service.version), {}, `${doing} ${service.spec.name}.`);

export const restart = planned("restart", "Restart", "Restarting");
export const rollBack = planned("rollback", "Roll back", "Rolling back");
export const stop = planned("stop", "Stop", "Stopping", true);
export const start = immediate("start", "Starting");
export const runNow = immediate("restart", "Started a run of");
export const pause = immediate("pause", "Paused the schedule of");
export const resume = immediate("resume", "Resumed the schedule of");
export const promote = immediate("promote", "Continuing the update of");

export const remove = ({ id, version, spec }) => confirmPlan(`Remove ${spec.name}?`, "DELETE", `/api/services/${id}`, { yes: "Remove", seen: version, done: `Removing ${spec.name}.` });

export const removeStack = (name) => confirmPlan(`Remove the stack ${name}?`, "DELETE", `/api/stacks/${encodeURIComponent(name)}`, { yes: "Remove", done: `Removing ${name}.` });
