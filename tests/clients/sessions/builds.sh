#!/usr/bin/env bash
# A session of `docker build` with buildx: builds typical current Dockerfiles, and prints their images' content.
# Needs DOCKER_HOST, the image `busybox` in the engine and an empty working folder.
. "$(dirname "$0")/cli_functions.sh"
umask 022

built() { # TITLE [OPTION...]: builds the Dockerfile on standard input in ./context, and shows the image's /out
    part "$1"; shift
    cat > Dockerfile
    if docker build --progress plain -t built -f Dockerfile "$@" context > said 2>&1 </dev/null; then
        docker run --rm --network none --entrypoint cat built /out 2>&1 </dev/null
    else
        echo "(not built)"
        [ -z "${WHY:-}" ] || tail -n 3 said
    fi
}

mkdir -p context/{src/a,src/b,open,packed} other/sub
echo one > context/src/a/package.json; echo two > context/src/b/package.json; echo text > context/src/a/README.md
echo shared > context/open/shared; chmod 666 context/open/shared; chmod 1777 context/open
echo inside > context/packed/file; tar -czf context/packed.tgz -C context packed
echo beside > other/sub/file; echo no > other/left; echo left > other/.dockerignore
printf 'a\r\n\377\000b' > bytes

built "Modes of files" <<'.'
FROM busybox
COPY . /c
COPY --chown=12:34 --chmod=750 src/a/README.md /owned
RUN stat -c '%a %u:%g %n' /c/open /c/open/shared /owned > /out
.

built "Stages, links and archives" --target wanted <<'.'
ARG BASE=busybox
FROM --platform=$BUILDPLATFORM ${BASE} AS first
ARG TARGETOS
RUN echo "for $TARGETOS" > /made
FROM busybox AS unused
RUN false
FROM busybox AS wanted
COPY --link --from=first /made /made
ADD packed.tgz /x/
RUN cat /made /x/packed/file > /out
.

built "Caches, binds and a tmpfs" <<'.'
FROM busybox AS tools
RUN echo tool > /tool
FROM busybox
WORKDIR /app
RUN --mount=type=cache,target=/cache,sharing=locked echo kept > /cache/file
RUN --mount=type=cache,target=/cache,sharing=locked \
    --mount=type=bind,source=src/a/package.json,target=package.json \
    --mount=type=tmpfs,target=/scratch \
    --mount=from=tools,source=/tool,target=/tool \
    cat /cache/file package.json /tool > /out
RUN --mount=target=. cat src/b/package.json >> /out
RUN --mount=type=bind,target=/c,rw touch /c/new
RUN --mount=type=cache,id=own,target=/p,sharing=private,uid=7,gid=8,mode=0700 stat -c '%a %u:%g' /p >> /out
RUN ls /app /cache /scratch /tool 2>&1 | cat >> /out
.

printf 'FROM busybox\nWORKDIR /home/app\nENV OF_BASE=inherited\n' | docker build -q -t with-settings - >/dev/null
built "What the base image has set" <<'.'
FROM with-settings
COPY <<EOF /out
$OF_BASE
EOF
RUN --mount=type=bind,source=src/a,target=a cat /home/app/a/package.json >> /out
.

built "Variables in mounts" <<'.'
FROM busybox
ARG TARGETOS
ENV STORE=/store
RUN --mount=type=cache,id=store-$TARGETOS,target=${STORE} grep -c ' /store ' /proc/mounts > /out
RUN --mount=type=cache,target="/quoted" grep -c ' /quoted ' /proc/mounts >> /out
.

WORD="it's magic" built "Secrets" --secret id=bytes,src=bytes --secret id=word,env=WORD <<'.'
FROM busybox
RUN --mount=type=secret,id=bytes,required=true od -An -tx1 /run/secrets/bytes > /out
RUN --mount=type=secret,id=word,dst=/w,uid=5,mode=0440,required stat -c '%a %u' /w >> /out
RUN --mount=type=secret,id=none test ! -e /run/secrets/none
.

WORD="it's magic" built "Secrets in variables" --secret id=word,env=WORD <<'.'
FROM busybox
RUN --mount=type=secret,id=word,env=TOKEN sh -c 'echo "$TOKEN"' > /out
RUN --mount=type=secret,id=none,env=TOKEN echo "none: $TOKEN" >> /out
RUN --mount=type=secret,id=word,env=TOKEN <<EOF
echo "script: $TOKEN" >> /out
EOF
RUN --mount=type=secret,id=word,env=TOKEN ["sh", "-c", "echo \"list: $TOKEN\" >> /out"]
RUN chmod 666 /out
USER 9:9
RUN --mount=type=secret,id=word,env=TOKEN echo "user: $TOKEN" >> /out
RUN echo "later: $TOKEN" >> /out
.
docker history --no-trunc built | grep -c magic

built "A secret that is needed" <<'.'
FROM busybox
RUN --mount=type=secret,id=none,required=true touch /out
.

mkdir context/ssh
for file in $(command -v ssh-add) $(ldd "$(command -v ssh-add)" | grep -o '/[^ ]*'); do cp -L --parents "$file" context/ssh; done
ssh-keygen -q -t ed25519 -N '' -f key; cp key.pub context/
built "An SSH agent" --ssh default=key <<'.'
FROM busybox
COPY ssh key.pub /
RUN --mount=type=ssh /usr/bin/ssh-add -T /key.pub && echo signed > /out
RUN --mount=type=ssh,id=none true
.
rm -r context/ssh

built "Further contexts" --build-context other=other --build-context base=docker-image://busybox <<'.'
FROM base
COPY --from=other . /other
RUN --mount=from=other,target=/o cat /o/sub/file > /out; ls /other >> /out
.

for again in changed again changed; do
echo $again | tee other/sub/file > context/src/b/package.json
built "What is mounted has changed" --build-context other=other <<'.'
FROM busybox AS own
RUN --mount=type=bind,source=src,target=/s cat /s/b/package.json > /own
FROM busybox AS files
COPY src /src
FROM busybox AS staged
RUN --mount=type=bind,from=files,source=/src,target=/s cat /s/b/package.json > /staged
FROM busybox
RUN --mount=type=bind,from=other,target=/o cat /o/sub/file > /out
COPY --from=own /own /
COPY --from=staged /staged /
RUN cat /own /staged >> /out
.
done

built "Here-documents" --build-arg WHO=you <<'.'
FROM busybox
ARG WHO
COPY <<EOF /hello
hello $WHO in $PATH
EOF
RUN <<EOF
set -e
cat /hello > /out
EOF
RUN cat >> /out <<'EOF'
as it is: $WHO
EOF
.

built "A step with the usual network" <<'.'
FROM busybox
RUN --network=default echo usual > /out
.

printf '\357\273\277FROM busybox\r\nRUN echo saved \\\r\n  on Windows > /out\r\n' | built "A file of Windows"

built "How the image is run" <<'.'
FROM busybox
RUN touch /out
HEALTHCHECK --interval=5s --start-period=9s --start-interval=1s CMD true
STOPSIGNAL SIGINT
EXPOSE 80 53/udp
.
d image inspect built --format '{{.Config.Healthcheck.StartPeriod}} {{.Config.StopSignal}} {{json .Config.ExposedPorts}}'
quiet rmi built with-settings
quiet image prune -f
