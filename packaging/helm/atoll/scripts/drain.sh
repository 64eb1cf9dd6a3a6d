#!/bin/bash
# Runs before Helm changes anything: drains and removes the nodes that the new release does not have.
# If it fails, the StatefulSets keep their size. The chart prepends state.sh.

# The rollout of an upgrade that timed out may still run, and would add the nodes again.
while api DELETE apis/batch/v1 "jobs/$RELEASE-rollout?propagationPolicy=Foreground" >answer.json 2>error.txt; do
    echo "stopping the previous rollout"
    wait_for_progress stopping "the Job $RELEASE-rollout is not deleted. If its pod is gone, remove its finalizers and try again"
done
if ! grep -q '"NotFound"' answer.json; then
    cat error.txt answer.json >&2
    exit 1
fi

read_kubernetes
# Helm has checked this already, but Argo CD renders the chart without access to the cluster.
changed=$(query '[sets.metadata.annotations["atoll/fixed-values"] // empty | fromjson | to_entries[]
    | select(.value != (env.FIXED_VALUES | fromjson)[.key]) | "\(.key)=\(.value)"] | unique')
[ -z "$changed" ] || refuse "some values cannot be changed after installation; set them back to $changed"

if ! read_topology; then
    leaving=$(query 'deployed - wanted')
    [ -z "$leaving" ] || refuse "cannot drain $leaving because the cluster is unreachable; repair it before lowering replicas"
    echo "the cluster is unreachable; continuing, because this release removes no node"
    exit 0
fi

# A node cannot rejoin with its old data. A pod that is still waiting to join has none.
list api/v1 persistentvolumeclaims
joining=$(query 'wanted - members - (deployed - started)')
for node in $joining; do
    if grep -qF "\"data-$node\"" persistentvolumeclaims.json; then
        refuse "$node is not a member, but has an old volume; run 'kubectl --namespace $NAMESPACE delete --ignore-not-found pvc/data-$node pod/$node' and try again"
    fi
done

# Restoring the weight cancels a scale-in that was interrupted.
changes=$(query '[(members - wanted)[] | "--remove=\(.)"]
    + [own_members | select(.capacity == 0 and (.node | IN(wanted[]))) | "--weigh=\(.node)=1"]')
if [ -n "$changes" ]; then
    echo "atoll topology apply $changes"
    read -ra arguments <<<"$changes"
    atoll topology apply "${arguments[@]}" &
    drain=$!
    trap 'kill "$drain" 2>/dev/null || true' EXIT
    while kill -0 "$drain" 2>/dev/null; do
        state=$(read_topology && query '[topology.moving, members] | tojson') || true
        wait_for_progress "$state" "check 'atoll status', then upgrade again to finish the drain, or roll back to cancel it"
    done
    trap - EXIT
    wait "$drain"
fi
