// Runs before anything is drawn: sets the theme, and reports a script that fails to load.

const system = matchMedia("(prefers-color-scheme: dark)");
const applyTheme = () => {
  document.documentElement.dataset.theme = localStorage.getItem("theme") ?? (system.matches ? "dark" : "light");
};
applyTheme();
system.addEventListener("change", applyTheme);

const MAX_RELOADS = 5;

// Browsers abort requests when a network interface changes, which is frequent on a node. main.js resets the count.
addEventListener(
  "error",
  ({ target }) => {
    if (!(target instanceof HTMLScriptElement)) return;
    const tries = Number(sessionStorage.getItem("tries") ?? 0);
    document.getElementById("not-loaded")?.removeAttribute("hidden");
    if (tries >= MAX_RELOADS) return;
    sessionStorage.setItem("tries", String(tries + 1));
    setTimeout(() => location.reload(), 300);
  },
  true,
);
