output "cluster" {
  description = "Name of the cluster."
  value       = var.cluster
}

output "port" {
  description = "UDP port of all nodes."
  value       = var.port
}

output "topology" {
  description = "The topology file, the same for all machines that are made now."
  value       = terraform_data.topology.input
}

output "nodes" {
  description = "All nodes by name, each with `dc`, `rack`, `number`, `address`, and whether they `join` a cluster that runs."
  value       = local.members
  precondition {
    condition     = length(local.vanished) == 0
    error_message = "Others must take over the data of ${join(", ", local.vanished)} first. Run `scripts/change-nodes`, or put them back. If the cluster has never run, start again with `terraform destroy`."
  }
}

output "datacenters" {
  description = "For each datacenter its region, network, racks with their subnets, and nodes."
  value       = local.datacenters
}

output "pairs" {
  description = "Every two datacenters, whose networks must be connected."
  value       = local.pairs
}

output "client_config" {
  description = "`client.toml` for any machine in the networks of the cluster, with its certificate files beside it."
  value = templatefile("${path.module}/client.toml.tftpl", {
    cluster = var.cluster
    # The first node of each rack: one of them answers while any rack is up. A single rack needs several.
    seeds = [for node in values(local.nodes) : "${node.address}:${var.port}"
      if node.number <= (length(var.regions[node.dc].zones) == 1 ? 3 : 1)
    ]
  })
}
