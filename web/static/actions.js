// Actions on services and stacks, shared by all views.

import { act, posting } from "./api.js";
import { cluster, nameOf } from "./cluster.js";
import { confirm, form } from "./notices.js";
import { imageOf, plural, stackOf } from "./parts.js";

const urlOf = (service, action) => `/api/services/${service.id}${action ? `/${action}` : ""}`;

export function scale(service) {
  const name = service.spec.name;
  const now = cluster.status("service", service.id).progress?.desired ?? 1;
  return form(`Scale ${name}`, [{ name: "replicas", label: "Replicas", type: "number", value: String(now), min: 0, max: 100000, required: true }], {
    yes: "Scale",
    text: service.spec.autoscale && `Autoscaling decides the count, between ${service.spec.autoscale.min ?? 1} and ${service.spec.autoscale.max ?? 10}. It starts from this one, and changes it again with the load.`,
    submit: (values) => posting(urlOf(service, "scale"), ({ replicas }) => `Scaling ${name} to ${plural(replicas, "replica")}.`)({ replicas: Number(values.replicas) }),
  });
}

export function updateImage(service) {
  return form(`Change the image of ${service.spec.name}`, [{ name: "image", label: "Image", value: imageOf(service).written, required: true }], {
    yes: "Update",
    text: "This starts a rolling update with the service's update settings.",
    submit: posting(urlOf(service, "image"), ({ image }) => `Updating ${service.spec.name} to ${image}.`),
  });
}

export async function restart(service) {
  const yes = await confirm(`Restart ${service.spec.name}?`, { text: "All its tasks are replaced in a rolling update.", yes: "Restart" });
  if (yes) await act("POST", urlOf(service, "restart"), {}, `Restarting ${service.spec.name}.`);
}

export async function rollBack(service) {
  const yes = await confirm(`Roll back ${service.spec.name}?`, { text: "This restores the image and settings from before its last change.", yes: "Roll back" });
  if (yes) await act("POST", urlOf(service, "rollback"), {}, `Rolling back ${service.spec.name}.`);
}

export const runNow = (service) => act("POST", urlOf(service, "restart"), {}, `Started a run of ${service.spec.name}.`);
export const pause = (service) => act("POST", urlOf(service, "pause"), {}, `Paused the schedule of ${service.spec.name}.`);
export const resume = (service) => act("POST", urlOf(service, "resume"), {}, `Resumed the schedule of ${service.spec.name}.`);
export const promote = (service) => act("POST", urlOf(service, "promote"), {}, `Continuing the update of ${service.spec.name}.`);

export async function stop(service) {
  const yes = await confirm(`Stop ${service.spec.name}?`, { text: "Its tasks stop and are not replaced until you start the service again.", yes: "Stop", danger: true });
  if (yes) await act("POST", urlOf(service, "stop"), {}, `Stopping ${service.spec.name}.`);
}

export const start = (service) => act("POST", urlOf(service, "start"), {}, `Starting ${service.spec.name}.`);

export async function remove(service) {
  const yes = await confirm(`Remove ${service.spec.name}?`, { text: "Its tasks are stopped. Named volumes keep their data.", yes: "Remove", danger: true });
  return yes && act("DELETE", urlOf(service), undefined, `Removing ${service.spec.name}.`);
}

export async function removeStack(name, count, variables) {
  const volumes = cluster.all("volume").filter((each) => stackOf(each) === name).map(nameOf);
  const previews = cluster.all("stack").filter((each) => each.preview?.of === name).length;
  const kept = volumes.length && ` These volumes are kept: ${volumes.join(", ")}.`;
  const left = variables.length && ` These variables are kept, and a new stack of this name must ask for them: ${variables.join(", ")}.`;
  const yes = await confirm(`Remove the stack ${name}?`, {
    text: `This removes ${plural(count, "service")} and the stack's networks, secrets, configs and history.${previews ? ` Its ${plural(previews, "preview")} and their data are deleted too.` : ""}${kept || ""}${left || ""}`,
    yes: "Remove",
    danger: true,
  });
  return yes && act("DELETE", `/api/stacks/${encodeURIComponent(name)}`, undefined, `Removing ${name}.`);
}
