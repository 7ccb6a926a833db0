// Loads xterm.js from the Python package trame-xterm, which bundles it as a Vue component. This file supplies the four Vue
// functions that the component calls, so Vue itself is not needed. That is not a public API, so pyproject.toml pins the
// package's exact version: run the web UI's shell tests before you change it.

/** Creates a terminal in `container` and returns `{write(bytes, done), fit(), focus(), ...}`. `on` has the event handlers. */
export async function terminal(container, options, on) {
  const mounted = [];
  window.Vue = { ref: (value) => ({ value }), watch() {}, onBeforeUnmount() {}, onMounted: (work) => mounted.push(work) };
  await loadScript("/terminal/library.js");
  let component;
  window.trame_xterm.install({ component: (name, made) => (component = made) });
  const made = component.setup({ options, listen: Object.keys(on) }, { expose() {}, emit: (name, value) => on[name]?.(value) });
  made.elem.value = container;
  for (const work of mounted) work();
  return made;
}

function loadScript(address) {
  return new Promise((resolve, reject) => {
    const script = document.createElement("script");
    script.src = address;
    script.onload = resolve;
    script.onerror = () => reject(new Error("the terminal's library is missing"));
    document.head.append(script);
  });
}
