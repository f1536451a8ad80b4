# shellcheck shell=bash source-path=SCRIPTDIR
# Installs the tools of the browser tests into the cache of the client tests. Source it from the repository's root.

mkdir -p target
tmp=target clients=.ci/clients
# shellcheck source=../clients/install.sh
. .ci/clients/install.sh

# Sets NODE_PATH to a directory with axe-core, eslint and TypeScript.
need_browser_packages() {
  local lists=(.ci/browser/package.json .ci/browser/package-lock.json) directory=$cache/browser-js
  export NODE_PATH=$directory/node_modules
  installed "$directory" "${lists[@]}" && return
  mkdir -p "$directory"
  cp "${lists[@]}" "$directory"
  npm ci --prefix "$directory" --ignore-scripts --no-audit --no-fund --silent
  installed_from "${lists[@]}" > "$directory/installed-from"
}
