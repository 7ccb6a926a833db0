"""The images that generated Dockerfiles refer to. Each builder builds its own."""

import re
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

from pyswarm.api.node_commands import BuildImage

BUSYBOX = Path("/bin/busybox")
_SETCAP = "/usr/sbin/setcap"
BASES = {
    "tools": "FROM scratch\nCOPY tools /\n",
    "base": r"""FROM scratch
COPY busybox /bin/sh
RUN --mount=source=tools,target=/tools ln -s sh /bin/env \
    && mkdir -p /dev /etc /proc /run /sys /tmp /data/sub && chmod 1777 /tmp && touch /run/kept \
    && printf 'root:x:0:0::/root:/bin/sh\napp:x:1000:1001::/home/app:/bin/sh\n' > /etc/passwd \
    && printf 'root:x:0:\napp:x:1001:\nextra:x:2000:app\n' > /etc/group \
    && echo old | tee /data/file /data/sub/file /data/capable && ln -s data /linked && chown -R app /data \
    && /tools/ld* --library-path /tools /tools/setcap cap_net_bind_service+ep /data/capable
LABEL inherited=yes
EXPOSE 53
CMD ["inherited"]
""",
    "triggers": "FROM base\nONBUILD ARG B=triggered\nONBUILD COPY src /app/\nONBUILD WORKDIR /app\n",
}


def base_builds(context: Path) -> Iterator[BuildImage]:
    """Yield the builds of `BASES`, each after updating the new directory `context`."""
    (context / "tools").mkdir(parents=True)
    shutil.copy(BUSYBOX, context)
    libraries = re.findall(r"/\S+", subprocess.check_output(["ldd", _SETCAP], text=True))
    for path in (_SETCAP, *libraries):
        shutil.copy(path, context / "tools")
    for name, dockerfile in BASES.items():
        (context / "Dockerfile").write_text(dockerfile)
        yield BuildImage(context=str(context), tags=(name,))
