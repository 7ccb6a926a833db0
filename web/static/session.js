// Who looks at the page.

const RANK = { viewer: 0, operator: 1, admin: 2 };

export const session = { person: null, cluster: {}, node: "", version: "", auth: "token" };

/** Whether the person's role is enough: what it is not enough for is not offered. The managers decide. */
export function may(role) {
  return session.person !== null && RANK[session.person.role] >= RANK[role];
}
