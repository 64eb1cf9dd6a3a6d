#!/bin/bash
# The first part of both hooks: reads the state of Kubernetes and Atoll, and compares it with NODES, NODES_1, ….
set -euo pipefail
cd /tmp

refuse() {
    echo "error: $1" >&2
    exit 2
}

declare -A seen_states=()

# wait_for_progress STATE ADVICE: pauses a polling loop, and fails the hook if no new STATE has appeared for too long.
# A state that returns, as in a crash loop, is not progress. Argo CD starts no further sync while a hook runs.
wait_for_progress() {
    local state="state $1"
    if [ -z "${seen_states[$state]:-}" ]; then
        seen_states[$state]=1
        progressed_at=$SECONDS
    elif ((SECONDS - progressed_at >= PROGRESS_DEADLINE)); then
        refuse "no progress for $PROGRESS_DEADLINE seconds (hooks.progressDeadlineSeconds); $2"
    fi
    sleep 2
}

# api METHOD GROUP RESOURCE [CURL_OPTION...]: calls the Kubernetes API in the release's namespace.
api() {
    local account=/var/run/secrets/kubernetes.io/serviceaccount host=$KUBERNETES_SERVICE_HOST
    [[ $host != *:* ]] || host="[$host]"
    printf 'Authorization: Bearer %s\n' "$(<$account/token)" |
        curl --silent --show-error --fail-with-body --max-time 30 --noproxy '*' --cacert $account/ca.crt \
            --header @- --request "$1" "${@:4}" "https://$host:$KUBERNETES_SERVICE_PORT/$2/namespaces/$NAMESPACE/$3"
}

# list GROUP RESOURCE: saves the objects of this release's nodes in RESOURCE.json.
list() {
    local key=app.kubernetes.io
    api GET "$1" "$2?labelSelector=$key/name=atoll,$key/instance=$RELEASE,$key/component=node" >"$2.json"
}

read_kubernetes() {
    list apis/apps/v1 statefulsets && list api/v1 pods
}

read_topology() {
    atoll topology show --output json >topology.json
}

# query FILTER: evaluates a jq filter on the saved state. Most definitions are arrays of node names.
query() {
    : >>topology.json
    jq --null-input --raw-output --slurpfile sets statefulsets.json --slurpfile pods pods.json \
        --slurpfile topology topology.json '
        def topology: $topology[0];
        def sets: $sets[0].items[];
        def pods: $pods[0].items[] | select(.metadata.deletionTimestamp | not);
        def pod_names(test): [pods | select(test) | .metadata.name];
        def nodes: env | .NODES, .["NODES_\(range(1; 16))"] | values | fromjson[];
        def wanted: [nodes.name];
        def deployed: [sets | "\(.metadata.name)-\(range(.spec.replicas))"];
        def pod_address: "\(.node).\(env.DOMAIN):7400";
        # A node that was just added with an external address has no local one yet.
        def is_half_added: .dc == env.DATACENTER and (.node | IN(deployed[]))
            and .local_address == null and (.address | contains(".svc.") | not);
        def own_members: topology.nodes[]
            | select(.address == pod_address or .local_address == pod_address or is_half_added);
        def members: [own_members.node];
        def running: pod_names(any(.status.containerStatuses[]?; .state.running));
        def started: pod_names(any(.status.containerStatuses[]?; .started));
        def ready: pod_names(any(.status.conditions[]?; .type == "Ready" and .status == "True"));
        def outdated: wanted as $wanted | pod_names((.metadata.name | IN($wanted[]))
            and (.metadata.labels["controller-revision-hash"] | IN(sets.status.updateRevision) | not));
        '"$1"' | if type == "array" then join(" ") else . end'
}
