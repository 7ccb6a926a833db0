// A dockerode session: builds, runs, watches, writes to and removes containers, and manages services.
// Needs DOCKER_HOST, the image `busybox` in the engine, PORT (free); prints the responses.
import { createRequire } from "node:module"
import { PassThrough, Readable } from "node:stream"
import http from "node:http"

const require = createRequire(process.env.NODE_MODULES + "/")
const Docker = require("dockerode")
const tar = require("tar-stream")
const port = process.env.PORT
const docker = new Docker()

const say = (what, ...values) => console.log(what + ":", ...values.map((v) => (typeof v === "string" ? v : JSON.stringify(v))))
const failure = async (work) => {
  try { await work() } catch (error) { return [error.statusCode, error.json?.message ?? error.message] }
  return "no error"
}
const text = async (stream) => { let all = ""; for await (const piece of stream) all += piece; return all }
const pause = (ms) => new Promise((done) => setTimeout(done, ms))
const archive = (files) => {
  const pack = tar.pack()
  for (const [name, data] of Object.entries(files)) pack.entry({ name, mode: 0o644 }, data)
  pack.finalize()
  return text(pack.setEncoding("latin1")).then((all) => Buffer.from(all, "latin1"))
}
const split = async (stream) => {
  const out = new PassThrough(), err = new PassThrough()
  docker.modem.demuxStream(stream, out, err)
  stream.on("end", () => { out.end(); err.end() })
  return Promise.all([text(out), text(err)])
}
const page = () => new Promise((done) => http.get({ port, host: "127.0.0.1" }, async (answer) => done(await text(answer))).on("error", (e) => done(e.code)))

// Engine version and information
say("ping", (await docker.ping()).toString())
const version = await docker.version()
say("version", version.Os, version.Components[0].Name, typeof version.ApiVersion, typeof version.KernelVersion)
const info = await docker.info()
say("info", info.OSType, typeof info.NCPU, info.Swarm.LocalNodeState, info.Swarm.ControlAvailable)

// Build an image from an archive, with streamed progress
const events = await docker.getEvents({ filters: { label: ["day=dockerode"], type: ["container"] } })
const happened = []
events.on("data", (piece) => { for (const line of piece.toString().trim().split("\n")) happened.push(JSON.parse(line)) })
const context = await archive({
  Dockerfile: "FROM busybox\nCOPY page /www/index.html\nRUN echo built\nLABEL kind=site\nCMD [\"httpd\", \"-f\", \"-h\", \"/www\"]\n", page: "by dockerode\n",
})
const built = await docker.buildImage(Readable.from([context]), { t: "node-site:1", rm: true })
const lines = await new Promise((done, fail) => docker.modem.followProgress(built, (error, all) => (error ? fail(error) : done(all))))
say("build", lines.some((line) => line.stream?.includes("built")), lines.at(-1).stream?.trim())
say("aux", lines.some((line) => line.aux?.ID?.startsWith("sha256:")))
const wrong = await docker.buildImage(Readable.from([await archive({ Dockerfile: "FROM busybox\nRUN exit 3\n" })]), { t: "node-site:2" })
const last = (await new Promise((done) => docker.modem.followProgress(wrong, (error, all) => done(all)))).at(-1)
say("broken build", last.errorDetail)
const image = docker.getImage("node-site:1")
const shown = await image.inspect()
say("image", shown.RepoTags, shown.Config.Labels, shown.Config.Cmd, shown.Architecture, shown.RootFS.Type)
say("listed", (await docker.listImages({ filters: { label: ["kind=site"] } })).map((each) => each.RepoTags))
await image.tag({ repo: "node-site", tag: "latest" })

// Run a server container
const container = await docker.createContainer({
  Image: "node-site:1", name: "node-web", Labels: { day: "dockerode" }, Env: ["A=1"], ExposedPorts: { "80/tcp": {} },
  HostConfig: { PortBindings: { "80/tcp": [{ HostIp: "127.0.0.1", HostPort: port }] }, Memory: 64 << 20, RestartPolicy: { Name: "on-failure", MaximumRetryCount: 2 } },
})
say("same name", await failure(() => docker.createContainer({ Image: "busybox", name: "node-web" })))
say("no image", await failure(() => docker.createContainer({ Image: "nosuch:1" })))
await container.start()
say("started twice", await failure(() => container.start()))
let inspected = await container.inspect()
say("inspect", inspected.Name, inspected.State.Status, inspected.State.Pid > 0, inspected.HostConfig.PortBindings, inspected.NetworkSettings.Ports)
say("asked", inspected.HostConfig.Memory, inspected.HostConfig.RestartPolicy, inspected.Config.Env, inspected.Config.ExposedPorts)
let answered = await page()
for (let n = 0; n < 1200 && answered === "ECONNREFUSED"; n++) { await pause(50); answered = await page() }
say("page", answered)
await container.putArchive(await archive({ "index.html": "replaced\n" }), { path: "/www" })
say("page", await page())
const files = tar.extract(), found = []
files.on("entry", async (header, stream, next) => { found.push([header.name, header.type, await text(stream)]); next() })
;(await container.getArchive({ path: "/www/index.html" })).pipe(files)
await new Promise((done) => files.on("finish", done))
say("archive", found)
say("no archive", await failure(() => container.getArchive({ path: "/nosuch" })))

// Run commands in the container
const run = async (options, input) => {
  const exec = await container.exec({ AttachStdout: true, AttachStderr: true, ...options })
  const stream = await exec.start({ hijack: true, stdin: Boolean(options.AttachStdin) })
  if (input) stream.end(input)
  const said = await split(stream)
  const { ExitCode, Running } = await exec.inspect()
  return [...said, ExitCode, Running]
}
say("exec", await run({ Cmd: ["sh", "-c", "echo out; echo err >&2; exit 9"] }))
say("exec stdin", await run({ Cmd: ["sort"], AttachStdin: true }, "b\na\n"))
say("exec env", await run({ Cmd: ["sh", "-c", "echo $A $B $(pwd) $(id -u)"], Env: ["B=2"], WorkingDir: "/tmp", User: "5" }))
say("exec no command", await failure(() => container.exec({ Cmd: [] })))
const stats = await container.stats({ stream: false })
say("stats", stats.name, stats.memory_stats.usage > 0, stats.memory_stats.limit, stats.cpu_stats.cpu_usage.total_usage > 0, Object.keys(stats.networks))
say("top", (await container.top({ ps_args: "-o pid,comm" })).Titles)
say("changes", (await container.changes()).filter((each) => each.Path.startsWith("/www")))
await container.update({ Memory: 96 << 20, MemorySwap: 96 << 20 })
await container.pause()
say("paused", (await container.inspect()).State.Status, await failure(() => container.pause()))
await container.unpause()
await container.rename({ name: "node-web2" })
await container.restart({ t: 0 })
const waiting = container.wait()
await container.stop({ t: 0 })
say("wait", (await waiting).StatusCode)
say("stopped twice", await failure(async () => { await container.stop() }))
inspected = await container.inspect()
say("ended", inspected.Name, inspected.State.Status, inspected.State.ExitCode, inspected.HostConfig.Memory)
const committed = await container.commit({ repo: "node-kept", tag: "1", comment: "kept" })
say("commit", committed.Id.startsWith("sha256:"))
await container.remove()
say("removed", await failure(() => container.inspect()))

// Attach to a container before it starts, and write to its standard input
const cat = await docker.createContainer({ Image: "busybox", Cmd: ["cat"], OpenStdin: true, StdinOnce: true, AttachStdin: true, AttachStdout: true, Labels: { day: "dockerode" } })
const pipe = await cat.attach({ stream: true, stdin: true, stdout: true, stderr: true, hijack: true })
await cat.start()
pipe.end("typed\n")
say("attach", await split(pipe), (await cat.wait()).StatusCode)
await cat.remove()
const output = new PassThrough()
const heard = text(output)
const [result, ran] = await docker.run("busybox", ["sh", "-c", "echo by run; exit 2"], output, { Labels: { day: "dockerode" } })
output.end()
say("run", result.StatusCode, (await heard).trim())
await ran.remove({ v: true })

// Follow logs
const talker = await docker.createContainer({ Image: "busybox", Cmd: ["sh", "-c", "echo one; echo two >&2; sleep 0.3; echo three"], Labels: { day: "dockerode" } })
await talker.start()
say("followed", await split(await talker.logs({ follow: true, stdout: true, stderr: true })))
say("tail", await split(Readable.from([await talker.logs({ stdout: true, stderr: false, tail: 1 })])))
say("listed", (await docker.listContainers({ all: true, filters: { label: ["day=dockerode"], status: ["exited"] } })).map((each) => [each.State, each.Command, each.Image]))
await talker.remove()

// Networks and volumes
const network = await docker.createNetwork({ Name: "node-net", Labels: { day: "dockerode" }, CheckDuplicate: true })
say("same network", await failure(() => docker.createNetwork({ Name: "node-net", CheckDuplicate: true })))
const member = await docker.createContainer({ Image: "busybox", Cmd: ["sleep", "1000"], name: "node-member", HostConfig: { NetworkMode: "none" } })
say("on none", await failure(() => network.connect({ Container: "node-member" })))
await member.remove({ force: true })
const other = await docker.createContainer({ Image: "busybox", Cmd: ["sleep", "1000"], name: "node-member", NetworkingConfig: { EndpointsConfig: { "node-net": { Aliases: ["me"] } } }, HostConfig: { NetworkMode: "node-net" } })
await other.start()
say("members", Object.values((await network.inspect()).Containers).map((each) => each.Name))
say("in use", await failure(() => network.remove()))
await other.remove({ force: true })
await network.remove()
const volume = await docker.createVolume({ Name: "node-data", Labels: { day: "dockerode" } })
say("volume", (await volume.inspect()).Driver, (await docker.listVolumes({ filters: { label: ["day=dockerode"] } })).Volumes.map((each) => each.Name))
await volume.remove()
say("no volume", await failure(() => volume.inspect()))

// Services
const service = await docker.createService({
  Name: "node-service", Labels: { day: "dockerode" }, Mode: { Replicated: { Replicas: 2 } },
  TaskTemplate: { ContainerSpec: { Image: "busybox", Command: ["sh", "-c"], Args: ["echo served; exec sleep 1000"], StopGracePeriod: 0 }, RestartPolicy: { Condition: "any" } },
})
const running = async (count) => {
  for (let n = 0; n < 1200; n++) {
    const tasks = await docker.listTasks({ filters: { service: ["node-service"], "desired-state": ["running"] } })
    if (tasks.length === count && tasks.every((each) => each.Status.State === "running")) return tasks
    await pause(50)
  }
  return []
}
say("tasks", (await running(2)).map((each) => [each.Slot, each.Status.ContainerStatus.ExitCode, each.Spec.ContainerSpec.Image.split(":")[0]]).sort())
const read = await service.inspect()
await service.update({ version: read.Version.Index, ...read.Spec, Mode: { Replicated: { Replicas: 1 } } })
say("scaled", (await running(1)).length)
say("stale", (await failure(() => service.update({ version: read.Version.Index, ...read.Spec })))[0] >= 400)
say("service log", [...new Set((await split(Readable.from([await service.logs({ stdout: true, stderr: true })])))[0].trim().split("\n"))])
await service.remove()
say("no service", (await failure(() => service.inspect()))[0])
const nodes = await docker.listNodes()
say("node", nodes.length, nodes[0].Spec.Role, nodes[0].Status.State, nodes[0].ManagerStatus.Leader)

for (const name of ["node-kept:1", "node-site:latest", "node-site:1"]) await docker.getImage(name).remove()
events.destroy()
say("events", [...new Set(happened.map((each) => each.Action.split(":")[0]))].sort())
