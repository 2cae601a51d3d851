#!/usr/bin/env bash
# Print the directory with the jars of fabric8's client and its dependencies.
#
# They are downloaded once from Maven Central and cached in KVSTORE_INTEROP_CACHE (default:
# kvstore-interop in the user's cache directory).
# Exit status: 0, or 77 if they cannot be downloaded.
set -euo pipefail

module=$(dirname "${BASH_SOURCE[0]}")
version=$(sed -n '/kubernetes-client/,/version/s|.*<version>\(.*\)</version>.*|\1|p' "$module/pom.xml")
jars=${KVSTORE_INTEROP_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/kvstore-interop}/fabric8-$version

for program in java mvn; do
  command -v "$program" >/dev/null || { echo "missing: $program" >&2; exit 77; }
done
if [[ ! -d $jars ]]; then
  mvn -q -B -f "$module/pom.xml" dependency:copy-dependencies -DoutputDirectory="$jars.new" >&2 ||
    { echo "missing: Maven Central" >&2; exit 77; }
  mv "$jars.new" "$jars"
fi
echo "$jars"
