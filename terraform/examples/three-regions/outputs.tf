output "topology" {
  description = "The topology file, for `scripts/fill-secrets`."
  value       = module.plan.topology
}

output "nodes" {
  description = "All nodes by name: where they are, and the commands that reach them."
  value       = merge(values(module.region)[*].nodes...)
}

output "client_config" {
  description = "`client.toml` for every machine in these networks."
  value       = module.plan.client_config
}

output "status_command" {
  description = "Asks a node for `atoll status`, from your desk."
  value       = values(values(module.region)[0].nodes)[0].status
}

output "elastic" {
  description = "Signers of the servers that come and go, for `scripts/fill-secrets`."
  value       = values(module.region)[*].elastic
}

output "load_balancers" {
  description = "The load balancer of each datacenter, or null."
  value       = { for dc, region in module.region : dc => region.load_balancer }
}
