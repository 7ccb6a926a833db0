// Sets the dark or light theme before anything is drawn: the user's last choice, or else the system's.

const system = matchMedia("(prefers-color-scheme: dark)");
const apply = () => (document.documentElement.dataset.theme = localStorage.getItem("theme") ?? (system.matches ? "dark" : "light"));
apply();
// Browsers abort requests when a network interface changes, which is frequent on a node.
addEventListener(
  "error",
  ({ target }) => {
    const tries = Number(sessionStorage.getItem("tries") ?? 0);
    if (target.tagName !== "SCRIPT" || tries >= 5) return;
    sessionStorage.setItem("tries", String(tries + 1));
    setTimeout(() => location.reload(), 300);
  },
  true,
);
system.addEventListener("change", apply);
