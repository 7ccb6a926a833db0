#!/usr/bin/env bash
# Lints the JavaScript files that exempt.txt does not list, and type-checks those of the web UI. The list only shrinks.
set -eu
cd "$(dirname "$0")/../.."
tools=scripts/javascript
bin=.venv/javascript/node_modules/.bin

# The web UI ships unchanged files of the xterm.js packages that package.json names.
check_copy() {
    local original=.venv/javascript/node_modules/@xterm/$1 copy=web/static/$2
    cmp -s "$original" "$copy" || { echo "out of date, run: cp $original $copy" >&2; exit 1; }
}
check_copy xterm/lib/xterm.mjs xterm.js
check_copy xterm/css/xterm.css xterm.css
check_copy xterm/LICENSE xterm.LICENSE
check_copy addon-fit/lib/addon-fit.mjs xterm-fit.js
check_copy addon-fit/LICENSE xterm-fit.LICENSE

checked_files() {
    find "$@" -name node_modules -prune -o \( -name '*.js' -o -name '*.mjs' \) -print | grep -vxFf $tools/exempt.txt
}

mapfile -t files < <(checked_files benchmarks examples scripts tests web)
[ ${#files[@]} = 0 ] || $bin/biome lint --error-on-warnings "${files[@]}"

mapfile -t files < <(checked_files web)
[ ${#files[@]} != 0 ] || exit 0
report=$($bin/tsc --noEmit --allowJs --checkJs --strict --noImplicitAny false --skipLibCheck --pretty false \
    --target es2023 --module es2022 --moduleResolution bundler "${files[@]}" 2>&1) && exit 0
# tsc also reports on the exempt files that these import. An error starts with `FILE(`, and continues in indented lines.
awk -F '(' '
    NR == FNR { exempt[$0]; next }
    !/^ / { shown = !($1 in exempt) }
    shown { print; failed = 1 }
    END { exit failed }
' $tools/exempt.txt - <<< "$report"
