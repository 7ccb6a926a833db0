// The signed-in user.

const RANK = { viewer: 0, operator: 1, admin: 2 };

export const session = { user: null, cluster: {}, node: "", version: "", auth: "token" };

/** Returns whether the user has at least this role. It only hides controls: the managers enforce permissions. */
export function may(role) {
  return session.user !== null && RANK[session.user.role] >= RANK[role];
}

/** Returns whether the user may change a stack, and read the values of its objects. A role for a stack covers its previews. */
export function mayOperate(stack, previewOf) {
  const { stacks = [] } = session.user ?? {};
  return may("operator") && (stacks.length === 0 || stacks.includes(stack) || stacks.includes(previewOf));
}
