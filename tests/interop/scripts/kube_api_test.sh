#!/usr/bin/env bash
# Have fabric8's kube-api-test (Java) start our binaries as its etcd and kube-apiserver.
#
# It is downloaded once from Maven Central and cached in KVSTORE_INTEROP_CACHE (default:
# kvstore-interop in the user's cache directory).
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../.."

module=tests/interop/peers/kube_api_test
version=$(sed -n '/kubernetes-client/,/version/s|.*<version>\(.*\)</version>.*|\1|p' "$module/pom.xml")
jars=${KVSTORE_INTEROP_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/kvstore-interop}/kube-api-test-$version

for program in java mvn kubectl; do
  command -v "$program" >/dev/null || { echo "missing: $program"; exit 77; }
done
if [[ ! -d $jars ]]; then
  mvn -q -B -f "$module/pom.xml" dependency:copy-dependencies -DoutputDirectory="$jars.new" ||
    { echo "missing: Maven Central"; exit 77; }
  mv "$jars.new" "$jars"
fi
directory=$(mktemp -d)
trap 'rm -rf "$directory"' EXIT
machine=$(uname -m | sed 's/x86_64/amd64/; s/aarch64/arm64/')
.venv/bin/kvstore kube assets --version 1.33 --dir "$directory/k8s/1.33.0-linux-$machine"
java -cp "$jars/*" "$module/Started.java" "$directory"
