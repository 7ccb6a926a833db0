// A Testcontainers for node session: tests create the containers that they need and leave none behind.
// Needs DOCKER_HOST, and the `busybox` and reaper images in the engine; prints the results.
import { createRequire } from "node:module"
import { mkdirSync, writeFileSync } from "node:fs"
import { text } from "node:stream/consumers"

const require = createRequire(process.env.NODE_MODULES + "/")
const { DockerComposeEnvironment, GenericContainer, Network, Wait, getContainerRuntimeClient } = require("testcontainers")
const say = (what, ...values) => console.log(what + ":", ...values.map((v) => (typeof v === "string" ? v : JSON.stringify(v))))
const server = ["sh", "-c", 'mkdir -p /www; echo "$TITLE" > /www/index.html; echo ready; exec httpd -f -h /www']
const page = async (container, port = 80) => (await (await fetch(`http://127.0.0.1:${container.getMappedPort(port)}/`)).text()).trim()

// The library unrefs its connections, so without a test runner Node.js would exit while it waits for a log.
const awake = setInterval(() => {}, 1000)

const runtime = await getContainerRuntimeClient()
say("runtime", runtime.info.containerRuntime.operatingSystemType, runtime.info.containerRuntime.host)

const first = await new GenericContainer("busybox").withCommand(server).withEnvironment({ TITLE: "first" }).withExposedPorts(80)
  .withLabels({ day: "node" }).withWaitStrategy(Wait.forAll([Wait.forLogMessage("ready"), Wait.forHttp("/", 80), Wait.forListeningPorts()])).start()
say("page", await page(first))
const ran = await first.exec(["sh", "-c", "echo out; echo err >&2; exit 3"])
say("exec", ran.exitCode, ran.stdout, ran.stderr)
say("exec with", (await first.exec(["sh", "-c", "echo $A; pwd; id -u"], { env: { A: "a" }, workingDir: "/tmp", user: "7" })).output)
await first.copyContentToContainer([{ content: "replaced\n", target: "/www/index.html" }])
say("page", await page(first))
const archive = await first.copyArchiveFromContainer("/www/index.html")
say("archive", (await text(archive)).includes("replaced"))
await first.restart()
say("restarted", await page(first))
const image = await first.commit({ repo: "tc-node", tag: "kept", deleteOnExit: false })
say("commit", image.startsWith("sha256:"))
const stopped = await first.stop({ remove: false, timeout: 0 })
say("stopped", (await text(await stopped.copyArchiveFromContainer("/www/index.html"))).includes("first"))

const network = await new Network().start()
const database = await new GenericContainer("busybox").withCommand(["nc", "-ll", "-p", "5432", "-e", "echo", "row"]).withNetwork(network)
  .withNetworkAliases("db").withHealthCheck({ test: ["CMD-SHELL", "nc 127.0.0.1 5432 < /dev/null | grep row"], interval: 100, timeout: 60000, retries: 600, startPeriod: 0 })
  .withWaitStrategy(Wait.forHealthCheck()).start()
const client = await new GenericContainer("busybox").withCommand(["sh", "-c", "nc db 5432 < /dev/null; cat /copied; df /t | grep -c tmpfs"]).withNetwork(network)
  .withTmpFs({ "/t": "rw,size=1m" }).withCopyContentToContainer([{ content: "copied\n", target: "/copied" }]).withWaitStrategy(Wait.forOneShotStartup()).start()
say("client", await text(await client.logs()))
const names = database.getNetworkNames()
say("networks", names.length, database.getIpAddress(names[0]).split(".").length)
await client.stop(); await database.stop(); await network.stop()

mkdirSync("image", { recursive: true })
writeFileSync("image/Dockerfile", 'FROM busybox\nARG WORD=none\nENV TITLE=$WORD\nEXPOSE 80\nCMD ["sh", "-c", "mkdir /www; echo $TITLE > /www/index.html; httpd -f -h /www"]\n')
const made = await GenericContainer.fromDockerfile("image").withBuildArgs({ WORD: "built" }).build("tc-node:built", { deleteOnExit: false })
const second = await made.withExposedPorts(80).withWaitStrategy(Wait.forHttp("/", 80)).start()
say("built", await page(second))
await second.stop()

writeFileSync("compose.yaml", `services:
  web:
    image: busybox
    command: sh -c 'mkdir /www; echo composed > /www/index.html; httpd -f -h /www'
    ports: ["80"]
    stop_grace_period: 0s
`)
const up = await new DockerComposeEnvironment(".", "compose.yaml").withWaitStrategy("web-1", Wait.forListeningPorts()).up()
say("compose", await page(up.getContainer("web-1")))
await up.down()
for (const name of ["tc-node:kept", "tc-node:built"]) await runtime.image.dockerode?.getImage(name).remove()
clearInterval(awake)
