// The form fields that pick a user's roles. The server reads and writes them as text: `operator=shop,blog viewer`.

import { cluster } from "./cluster.js";
import { commaSeparated } from "./form.js";

const CLUSTER_ROLES = [
  { value: "guest", label: "None: only private apps and the stacks below" },
  { value: "viewer", label: "Viewer: sees everything except secrets and values" },
  { value: "deployer", label: "Deployer: deploys every stack, but does nothing irreversible" },
  { value: "operator", label: "Operator: deploys every stack" },
  { value: "admin", label: "Administrator: also manages nodes and users" },
];

export function roleFields(text) {
  const roles = text.split(" ").map((each) => each.split("="));
  const stacksOf = (role) => roles.find(([name]) => name === role)?.[1]?.split(",") ?? [];
  const existing = cluster.all("stack").filter((stack) => !stack.preview).map((stack) => stack.id);
  const options = [...new Set([...existing, ...stacksOf("operator"), ...stacksOf("deployer"), ...stacksOf("viewer")])].filter(Boolean).map((name) => ({ value: name, label: name }));
  const stackField = (name, label) => ({ name, label, type: "checkboxes", options, value: stacksOf(name) });
  return [
    { name: "role", label: "Role in the whole cluster", options: CLUSTER_ROLES, value: roles.find(([, stacks]) => !stacks)?.[0] ?? "guest" },
    ...(options.length ? [stackField("operator", "Operator of these stacks"), stackField("deployer", "Deployer of these stacks"), stackField("viewer", "Viewer of these stacks")] : []),
    { name: "future", label: "Operator of stacks that do not exist yet", hint: "Separate several with commas.", advanced: true },
  ];
}

/** Returns a `submit` function for `form` that passes the picked roles on as `roles`. */
export function withRoles(submit) {
  return ({ role, operator = [], deployer = [], viewer = [], future, ...values }, more) => {
    const limited = Object.entries({ operator: [...operator, ...commaSeparated(future)], deployer, viewer }).filter(([, stacks]) => stacks.length);
    const whole = role === "guest" && limited.length ? [] : [role];
    return submit({ ...values, roles: [...whole, ...limited.map(([name, stacks]) => `${name}=${stacks}`)].join(" ") }, more);
  };
}
