output "network" {
  description = "What the module `peering` connects."
  value       = { region = local.region, vpc_id = aws_vpc.dc.id, cidr = local.dc.cidr, route_table_id = aws_route_table.dc.id }
}

locals {
  # How the operator's desk reaches a node: through the cloud's tunnel, as root.
  ssh = { for id, instance in aws_instance.node : id => join(" ", [
    "ssh -o StrictHostKeyChecking=accept-new -o ServerAliveInterval=15",
    "-o ProxyCommand='aws ec2-instance-connect open-tunnel --region ${local.region} --instance-id %h'",
    "admin@${instance.id} sudo",
  ]) }
}

output "nodes" {
  description = "For each node its instance, address, disk, secret, and two commands: `status` asks it for `atoll status`, `shell` starts a shell there."
  value = { for id, node in local.nodes : id => {
    dc       = var.datacenter
    rack     = node.rack
    region   = local.region
    address  = node.address
    instance = aws_instance.node[id].id
    disk     = aws_ebs_volume.node[id].id
    secret   = aws_secretsmanager_secret.node[id].arn
    # `--check` and other options can follow.
    status = "${local.ssh[id]} atoll status --profile /etc/atoll/client.toml"
    shell  = "${local.ssh[id]} sh"
    # For `scripts/fill-secrets`; null if the nodes share no files.
    shared = local.has_shared_files ? {
      secret  = aws_secretsmanager_secret.shared[0].arn
      files   = local.shared_files
      gateway = local.has_balancer ? { name = local.gateway_name, hosts = concat(aws_lb.gateway[*].dns_name, var.load_balancer.names) } : null
    } : null
  } }
}

output "elastic" {
  description = "Where `scripts/fill-secrets` finds the signer of servers that come and go, and puts what they trust; null if there are none."
  value = local.is_elastic ? {
    dc     = var.datacenter
    region = local.region
    signer = aws_cloudformation_stack.signer[0].outputs["Arn"]
    bucket = aws_s3_bucket.package.id
  } : null
}

output "security_group_id" {
  description = "The nodes' security group, for rules of your own."
  value       = aws_security_group.nodes.id
}

output "load_balancer" {
  description = "The gateways' URLs, and the name and zone for a DNS alias; null without `load_balancer`."
  value = one([for lb in aws_lb.gateway : merge(
    { url = "https://${lb.dns_name}:${var.load_balancer.port}", dns_name = lb.dns_name, zone_id = lb.zone_id },
    { for name, port in local.protocol_ports : "${name}_url" => format(local.url_formats[name], lb.dns_name, port) },
  )])
}
