// The certified OpenID Connect provider of npm's oidc-provider, on loopback. It prints its issuer.

import { createServer } from "node:http";
import Provider from "oidc-provider";

const [secret, redirect] = process.argv.slice(2);
const server = createServer().listen(0, "127.0.0.1", () => {
  const issuer = `http://127.0.0.1:${server.address().port}`;
  const provider = new Provider(issuer, {
    clients: [{ client_id: "pyswarm", client_secret: secret, redirect_uris: [redirect] }],
    claims: { email: ["email", "email_verified"], groups: ["groups"] },
    findAccount: (_, sub) => ({
      accountId: sub,
      claims: () => ({ sub, email: `${sub}@shop.test`, email_verified: true, groups: ["devs"] }),
    }),
  });
  server.on("request", provider.callback());
  console.log(issuer);
});
