# Each case is built once, then rebuilt in the same store after each entry of `rebuilds`. Changes accumulate.
#   files:   path -> text, or {text, mode, owner}, {link}, {hardlink}, {directory}, {tar}; null deletes the path
#   args, labels, secrets, target, platform, no_cache, ssh: options of the build
#   contexts: the names of additional contexts, whose files are ../NAME/PATH
#   base:    a Dockerfile that is built first, as the image `parent`
#   refused: pyswarm rejects the build with an error that contains this text, although BuildKit accepts it
# The image `base` has busybox and the user `app` (1000:1001).

arguments-in-metadata:
  dockerfile: |
    FROM base
    ARG R=0
    ARG PORT=80 SIGNAL=SIGINT
    ENV REL=$R QUOTED="it's \"$R\"" LITERAL='$R' ESCAPED=\$R
    ENV SPACED release $R of many
    LABEL version="$R" "key.$R"=yes
    EXPOSE $PORT 53/udp 53 7000-7002
    STOPSIGNAL $SIGNAL
    VOLUME /data/$R
    WORKDIR /srv/$R
    USER 1$R
    CMD echo $R
  args: {R: "5"}
  rebuilds:
    - args: {R: "6"}
    - args: {PORT: "81 82", SIGNAL: SIGHUP}
    - args: {R: "5"}

arguments-with-special-characters:
  dockerfile: |
    FROM base
    ARG V
    RUN printf %s "$V" > /value
    ENV COPY=$V
    ENV AGAIN="<${COPY}>"
  args: {V: "a b  'c' \"d\" $e \\f #g é"}
  rebuilds:
    - args: {V: "line 1\nline 2"}
    - args: {V: "line 1\nline 3"}
    - args: {V: ""}

arguments-in-copy:
  files: {a: one, b: two, "with space": three}
  dockerfile: |
    FROM base
    ARG TO=/first OWNER=1 MODE=600
    COPY a $TO
    COPY --chown=$OWNER --chmod=$MODE b /owned
    COPY ["with space", "${TO} dir/"]
  rebuilds:
    - args: {TO: /second}
    - args: {OWNER: "app:app"}
    - args: {MODE: "755"}

expansion:
  dockerfile: |
    FROM base
    ARG V=v1.2.3-rc.1 EMPTY= UNSET
    ENV A=${UNSET:-default} B=${V:+set} C=${EMPTY-unset} D=${UNSET-unset} E=${EMPTY+set} F=${UNSET:-${V}x}
    ENV G=${V#v} H=${V##*.} I=${V%.*} J=${V%%.*} K=${V/./_} L=${V//./_} M=${V:?needed}
    ENV PATH=/opt/bin:$PATH N=1 O=$N P="a\b" Q=a\ b R=$ S="$1x" T=${UNSET:-"a b"}
    ENV N=2 U=$N

required-argument:
  dockerfile: |
    FROM base
    ARG V
    ENV A="${V:?set V}"
  rebuilds:
    - args: {V: given}

argument-scopes:
  base: |
    FROM base
    ENV INHERITED=image SHADOWED=image
  dockerfile: |
    ARG IMAGE=parent GLOBAL=global HIDDEN=hidden
    ARG DERIVED=${GLOBAL%al}
    FROM ${IMAGE} AS First
    ARG GLOBAL DERIVED
    ARG LOCAL=local SHADOWED=argument
    ENV BEFORE=env
    ARG BEFORE=argument AFTER=argument
    ENV AFTER=env
    RUN echo "$GLOBAL $DERIVED [$HIDDEN] $LOCAL $INHERITED $SHADOWED $BEFORE $AFTER" > /first
    FROM first
    RUN echo "$GLOBAL $LOCAL $SHADOWED $BEFORE $AFTER" > /second
    LABEL seen="$GLOBAL [$HIDDEN] $LOCAL $INHERITED $SHADOWED $BEFORE $AFTER"
  rebuilds:
    - args: {GLOBAL: formal, SHADOWED: given, HIDDEN: given}
    - base: |
        FROM base
        ENV INHERITED=moved

platform-arguments:
  files: {app-arm64: arm, app-s390x: ibm}
  platform: linux/arm64
  dockerfile: |
    FROM --platform=$BUILDPLATFORM base AS build
    ARG TARGETOS TARGETARCH TARGETPLATFORM
    RUN echo "$TARGETOS $TARGETARCH $TARGETPLATFORM" > /target
    FROM scratch
    ARG TARGETARCH
    COPY --from=build /target /
    COPY app-$TARGETARCH /app
  rebuilds:
    - platform: linux/s390x

stages:
  files: {source: one}
  dockerfile: |
    ARG FLAVOUR=small
    FROM base AS build
    COPY source /src/
    RUN mkdir /out && cp /src/source /out/app && chown 7:8 /out/app && chmod 4750 /out/app && ln -s app /out/link
    FROM missing.invalid/never-pulled AS unused
    RUN false
    FROM scratch AS small
    COPY --from=build /out /opt
    FROM base AS large
    COPY --from=0 --chown=app /out/app /opt/
    COPY --from=base /etc/passwd /opt/
    FROM $FLAVOUR
    ENTRYPOINT ["/opt/app"]
  rebuilds:
    - files: {source: two}
    - args: {FLAVOUR: large}
    - target: build

own-volume:
  files: {seed: one}
  dockerfile: |
    FROM base AS first
    VOLUME /data /never-created
    RUN mkdir -p /data && echo written > /data/file && chown -R app /data
    COPY seed /data/
    FROM first
    VOLUME ["/logs"]
    RUN cat /data/seed >> /data/file
  rebuilds:
    - files: {seed: two}
    - target: first

inherited-volume:
  base: |
    FROM base
    RUN mkdir /db && echo old > /db/old && echo gone > /db/gone
    VOLUME /db
    HEALTHCHECK --interval=5s CMD true
    EXPOSE 5432
    ENTRYPOINT ["/bin/sh"]
    CMD ["-c", "true"]
  dockerfile: |
    FROM parent
    ARG SEED=one
    RUN echo $SEED > /db/new && rm /db/gone && chown app:app /db
  rebuilds:
    - args: {SEED: two}

onbuild:
  files: {app.txt: one}
  base: |
    FROM base
    ONBUILD ARG NAME=default
    ONBUILD COPY app.txt /app/
    ONBUILD RUN echo $NAME > /app/name
    ONBUILD ENV NAME_WAS=$NAME
  dockerfile: |
    FROM parent AS middle
    ONBUILD RUN echo triggered >> /app/name
    FROM middle
    ONBUILD LABEL later=$NAME
  rebuilds:
    - args: {NAME: given}

users:
  files: {file: text, dir/inner: text}
  dockerfile: |
    FROM base
    USER app
    WORKDIR /home/app/work
    COPY file ./
    COPY --chown=app file /made/for/app/
    COPY --chown=5 dir /numeric
    COPY --chown=app:extra --chmod=750 dir /both
    RUN id > /tmp/id && echo $HOME $PWD >> /tmp/id && umask >> /tmp/id
    USER 4321
    RUN id > /tmp/unknown && echo $HOME >> /tmp/unknown
    USER root
    WORKDIR ../other/
    RUN env | grep -v -e ^HOSTNAME= -e ^SHLVL= | sort > environment

context-files:
  files:
    plain: one
    script: {text: run, mode: "755"}
    setuid: {text: run, mode: "4755"}
    foreign: {text: owned, owner: "1042:1043"}
    hard: {hardlink: plain}
    relative: {link: plain}
    absolute: {link: /etc/passwd}
    dangling: {link: nowhere}
    private: {directory: "700"}
    sub/deep/file: deep
    to-sub: {link: sub}
  dockerfile: |
    FROM scratch
    COPY . /all
    COPY relative /followed
    COPY to-sub /followed-directory
    COPY s* /glob/
    COPY private /private
  rebuilds:
    - files: {script: {text: run, mode: "700"}}
    - files: {sub/deep/file: DEEP}
    - files: {dangling: {link: elsewhere}}
    - files: {sub/deep/file: null, sub/deep/renamed: DEEP}

dockerignore:
  files:
    .dockerignore: "# comment\n*.log\n**/*.tmp\n/build\ndocs\n!docs/keep.md\nsecret?\nDockerfile\n.dockerignore\nnode_modules/\n"
    a.log: x
    sub/b.log: x
    sub/c.tmp: x
    build/out: x
    sub/build/out: x
    docs/drop.md: x
    docs/keep.md: x
    secret1: x
    node_modules/m/index.js: x
  dockerfile: |
    FROM base
    COPY . /app
    RUN --mount=target=/context find /context | sort > /mounted
  rebuilds:
    - files: {.dockerignore: "*\n!sub/**/out\n!*.log\n"}

copy-ignored-file:
  files: {.dockerignore: secret, secret: x}
  dockerfile: |
    FROM scratch
    COPY secret /

copy-onto-existing:
  files: {dir/file: new, file: new}
  dockerfile: |
    FROM base
    RUN mkdir /real /kept && chmod 700 /kept && chown app /kept && ln -s real /link && echo old > /kept/old
    COPY dir /link
    COPY dir /kept
    COPY file /kept
    COPY file optional* /optional/
    COPY --link file /linked/file

add-archive:
  files:
    files.tar.gz: {tar: {top/file: one}}
    fake.tar.gz: no archive
  dockerfile: |
    FROM scratch
    ADD files.tar.gz /unpacked
    COPY files.tar.gz /packed/
    ADD fake.tar.gz /
  rebuilds:
    - files: {files.tar.gz: {tar: {top/file: two}}}

mounts:
  files: {input: one}
  dockerfile: |
    FROM base AS tools
    COPY input /tool
    FROM base
    WORKDIR /work
    RUN --mount=type=cache,id=corpus,target=/var/cache/x echo cached > /var/cache/x/file
    RUN --mount=type=cache,id=corpus,target=/var/cache/x cp /var/cache/x/file from-cache
    RUN --mount=type=bind,source=input,target=bound cp bound from-context
    RUN --mount=from=tools,source=/tool,target=/mnt/tool cp /mnt/tool from-stage
    RUN --mount=type=tmpfs,target=/scratch touch /scratch/gone
  rebuilds:
    - files: {input: two}

heredocs:
  dockerfile: |
    FROM base
    ARG V=1
    COPY <<EOF /expanded
    version="$V" '${V:+set}' \$V
    EOF
    COPY --chmod=755 <<"EOF" /literal
    version=$V
    EOF
    RUN <<EOF
    echo "it's $V" > /script
    EOF
  rebuilds:
    - args: {V: "2"}

commands:
  base: |
    FROM base
    LABEL inherited=yes replaced=old
    SHELL ["/bin/sh", "-ec"]
    CMD ["inherited"]
    HEALTHCHECK CMD inherited
  dockerfile: |
    FROM parent
    MAINTAINER Ada
    LABEL replaced=new
    ENTRYPOINT exec app "$@"
    HEALTHCHECK --interval=1m30s --timeout=2s --start-period=5s --retries=4 CMD ["check", "now"]
  labels: {given: one}
  rebuilds:
    - labels: {given: two}
    - labels: {given: null}
    - dockerfile: |
        FROM parent
        CMD serve
        ENTRYPOINT []
        HEALTHCHECK NONE
    - dockerfile: |
        FROM parent
      labels: {given: three}

syntax:
  dockerfile: "\uFEFF# escape=`\r\nfrom base\r\nenv A=c:\\dir `\r\n  # comment\r\n\r\n  B=`$A\r\nrun echo one `\r\n  two > /file\r\n"

deletions:
  dockerfile: |
    FROM base
    RUN mkdir -p /a/b /c && touch /a/b/file /c/old && ln /c/old /c/hard && mkfifo /fifo
    RUN rm -r /a /c && mkdir /c && touch /c/new && rm /etc/group

process-isolation:
  dockerfile: |
    FROM base
    RUN echo $$ > /pid

symbolic-mode:
  files: {file: x}
  dockerfile: |
    FROM scratch
    COPY --chmod=u+x,go-r file /

step-without-network:
  dockerfile: |
    FROM base
    RUN --network=none touch /file

working-directories:
  dockerfile: |
    FROM base
    RUN mkdir -m 700 /owned && chown app:extra /owned && ln -s owned /link
    WORKDIR /owned
    WORKDIR /link
    WORKDIR /passed
    WORKDIR /by-root
    USER app
    RUN touch /tmp/file
    WORKDIR /etc
    WORKDIR /tmp
    WORKDIR /last/deep

ports-with-two-protocols:
  dockerfile: |
    FROM base AS first
    EXPOSE 53
    FROM first
    EXPOSE 53/udp
    EXPOSE 80/TCP

symbolic-modes-of-trees:
  files: {d/plain: a, d/sub/tool: {text: b, mode: "700"}, d/link: {link: plain}, a.tgz: {tar: {packed: c}}}
  dockerfile: |
    FROM scratch AS owned
    COPY --chown=5:6 d /d
    FROM scratch
    COPY --chmod=u=rwX,go=rX d /tree
    COPY --from=owned --chmod=g=u,o-r+t,u+s /d/sub/tool /renamed
    ADD --chmod=+xw d/link a.tgz /added/

empty-wildcards:
  files: {.dockerignore: hidden, hidden: x}
  dockerfile: |
    FROM scratch AS first
    WORKDIR /app
    COPY .npmrc* ./
    FROM scratch
    ADD hid* */*.txt /nothing/
    COPY --from=first /app/.npm* /app/
  rebuilds:
    - files: {.npmrc: x}
    - dockerfile: "FROM scratch\nCOPY missing/* /"

excluded-files:
  files: {a.md: a, a.txt: b, d/b.md: c, d/keep.md: d, d/var/log: e, d/sub/c.md: f, d/twin: {hardlink: d/b.md}}
  dockerfile: |
    FROM scratch AS first
    COPY --chown=5:6 --exclude=Dockerfile --exclude=*.md . /all
    FROM scratch
    COPY --from=first --exclude=d/var/ /all /staged
    ADD --exclude=**/*.md --exclude=!keep.md d /added
    COPY --exclude=*.md a.* /matched/
  rebuilds:
    - files: {d/keep.md: changed}

mount-options:
  files: {d/file: original}
  dockerfile: |
    FROM base AS first
    COPY d /d
    FROM base
    RUN mkdir /a /b
    RUN --mount=type=cache,target=/a,sharing=locked --mount=type=cache,target=/b,sharing=private touch /a/root
    RUN --mount=type=cache,target=/a,sharing=locked --mount=type=cache,target=/b,sharing=locked ls /a > /cached
    RUN --mount=type=cache,target=/a,uid=1000 (stat -c %u /a; ls /a) > /owner
    RUN --mount=type=tmpfs,target=/a,size=2MB df -k /a | awk 'END {print $2}' > /size
    RUN --mount=target=/a,rw --mount=from=first,source=/d,target=/b,rw=true touch /a/d/new /b/new
    RUN --mount=target=/a,rw --mount=source=d/file,target=/file,rw echo x > /file && ls /a/d > /seen
    COPY d /context
    COPY --from=first /d /stage

mounts-without-a-target:
  files: {input: mounted}
  dockerfile: |
    FROM base
    WORKDIR /tmp
    RUN --mount=type=bind,source=. cp input /seen
    RUN --mount=type=cache touch cached
    RUN --mount=type=tmpfs touch gone
