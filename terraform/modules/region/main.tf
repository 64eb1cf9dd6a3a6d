# One datacenter in one region: the facts that the other files share.
#
#   network.tf       private subnets and endpoints
#   firewall.tf      the nodes' security group
#   balancer.tf      the load balancer for the gateways
#   protocols.tf     its Redis and memcached ports
#   nodes.tf         for each node an address, a disk and the instance that has both
#   settings.tf      the node configuration
#   identity.tf      for each node an empty secret, and a role that reads it
#   shared_files.tf  the secret that all nodes read
#   elastic.tf       for each rack a group of servers that come and go with the traffic
#   signer.tf        who gives these their certificates
#   group_removal.tf the check that a group is empty before a plan deletes it
#   package.tf       the bucket with the package
#   alarms.tf        what needs a person
#   metrics.tf       how nodes publish metrics for these alarms
#   preflight.tf     the input of `scripts/preflight`

locals {
  dc       = var.plan.datacenters[var.datacenter]
  region   = local.dc.region
  nodes    = local.dc.nodes
  name     = "atoll-${var.plan.cluster}"
  networks = values(var.plan.datacenters)[*].cidr
}
