# shellcheck shell=bash source-path=SCRIPTDIR
# Installs the tools of the browser tests into the cache of the client tests. Source it from the repository's root.

mkdir -p target
tmp=target clients=.ci/clients
# shellcheck source=../clients/install.sh
. .ci/clients/install.sh

# Sets NODE_PATH to a directory with axe-core, eslint and TypeScript.
need_browser_packages() {
  local lists=(.ci/browser/package.json .ci/browser/package-lock.json) directory=$cache/browser-js
  command -v npm > /dev/null || apt_install nodejs npm
  export NODE_PATH=$directory/node_modules
  installed "$directory" "${lists[@]}" && return
  mkdir -p "$directory"
  cp "${lists[@]}" "$directory"
  npm ci --prefix "$directory" --ignore-scripts --no-audit --no-fund --silent
  installed_from "${lists[@]}" > "$directory/installed-from"
}

# Sets `python` to an interpreter with Playwright and the Python linters.
need_playwright() {
  local lists=(.ci/browser/requirements.txt .ci/linters.txt) directory=$cache/browser-venv
  need_python
  python=$directory/bin/python
  installed "$directory" "${lists[@]}" && return
  python3 -m venv --clear "$directory" || { apt_install python3-venv; python3 -m venv --clear "$directory"; }
  "$python" -m pip install --quiet --disable-pip-version-check "${lists[@]/#/--requirement=}"
  installed_from "${lists[@]}" > "$directory/installed-from"
}
