#!/bin/bash
# Runs after Helm has applied a release: adds new nodes to the cluster, then restarts outdated pods
# one at a time. It never drains a node. The chart prepends state.sh.

# none FILTER MESSAGE: succeeds if FILTER names nothing, and otherwise logs what it names.
none() {
    local names
    names=$(query "$1") || return
    [ -n "$names" ] || return 0
    echo "$2: $names"
    return 1
}

# Prints DeleteOptions that match the pod as it was read, and not its replacement.
delete_options() {
    query "pods.metadata | select(.name == \"$1\") | {preconditions: {uid}} | tojson"
}

# The new release may be the fix for an unready pod. Pods that have not started serve nothing, and are replaced together.
# One that has started may still serve, so it waits until all others have started. They may need it to become ready.
replace_unready_pods() {
    local pod
    for pod in $(query 'if wanted - started == [] then (outdated - ready)[:1] else outdated - started end'); do
        echo "replacing $pod, which is not ready"
        api DELETE api/v1 "pods/$pod" --json "$(delete_options "$pod")" >/dev/null || return
    done
}

# Sets ATOLL_CLUSTER_EXISTS once the cluster has formed, so that seeds which lose their volumes found no second one.
record_cluster() {
    local has_formed
    [ -z "${is_recorded:-}" ] || return 0
    has_formed=$(query 'topology.epoch > 1 or wanted - ready == []') || return
    [ "$has_formed" = true ] || return 0
    echo "recording that the cluster exists"
    api PATCH api/v1 "configmaps/$RELEASE" --header 'Content-Type: application/merge-patch+json' \
        --data '{"data": {"cluster-exists": "true"}}' >/dev/null && is_recorded=1
}

# Adds all new nodes in one change, so that data moves only once.
add_nodes() {
    local changes arguments
    # shellcheck disable=SC2016 # a jq variable
    changes=$(query '[select(all(topology.nodes[]; .dc != env.DATACENTER)) | "--add-dc=\(env.DATACENTER)"]
        + [members as $members | nodes | select(.name | IN($members[]) | not) | "--add=\(env.DATACENTER)/\(.rack)/\(.name)=\(.address)"]') || return
    [ -n "$changes" ] || return 0
    read -ra arguments <<<"$changes"
    atoll topology apply "${arguments[@]}" || {
        [ $? -ne 2 ] || refuse "the cluster refused the new nodes; fix the cause above and upgrade again"
    }
    return 1
}

# Applies one change of the `external` values. The local address comes first, so local traffic never leaves Kubernetes.
update_addresses() {
    local change arguments
    # shellcheck disable=SC2016 # a jq variable
    change=$(query 'INDEX(nodes; .name) as $nodes | first(own_members | .wanted = $nodes[.node].address
        | if .wanted != pod_address and .local_address != pod_address then ["local-address", .node, pod_address]
        elif .wanted != .address then ["address", .node, .wanted]
        elif .local_address == .address then ["local-address", .node, "none"]
        else empty end)') || return
    [ -n "$change" ] || return 0
    read -ra arguments <<<"$change"
    atoll topology "${arguments[@]}" || {
        [ $? -ne 2 ] || refuse "the cluster refused the address; fix the cause above and upgrade again"
    }
    return 1
}

may_restart() {
    atoll status --check --ignore "$IGNORED_PROBLEMS" >/dev/null
}

# Evicts one outdated pod. Unlike deletion, eviction respects the disruption budget.
restart_next_pod() {
    local pod
    pod=$(query 'outdated[:1]') || return
    [ -n "$pod" ] || return 0
    may_restart || return
    echo "restarting $pod"
    api POST api/v1 "pods/$pod/eviction" --json "{\"apiVersion\": \"policy/v1\", \"kind\": \"Eviction\",
        \"metadata\": {\"name\": \"$pod\"}, \"deleteOptions\": $(delete_options "$pod")}" >/dev/null
    return 1
}

# Each step succeeds when it has nothing left to do.
reconcile() {
    read_kubernetes &&
        none '[sets | select(.status.observedGeneration != .metadata.generation).metadata.name]' "waiting for StatefulSets" &&
        replace_unready_pods &&
        none 'wanted - running' "waiting for pods to start" &&
        read_topology &&
        record_cluster || return
    none 'members - wanted' "members without a pod" ||
        refuse "these nodes were not drained; raise replicas to include them, then scale in with helm upgrade"
    update_addresses &&
        add_nodes &&
        none 'wanted - ready' "waiting for pods to become ready" &&
        none '[topology | select(.moving > 0 and (.paused | not)).moving]' "partitions left to move" &&
        restart_next_pod
}

until reconcile; do
    state=$(query '[outdated, ready, topology.moving, [topology.nodes[]? | .address, .local_address]] | tojson' 2>/dev/null) || true
    wait_for_progress "$state" "fix the cause above and upgrade again, or roll back"
done
echo "all nodes are members, up to date and ready"
