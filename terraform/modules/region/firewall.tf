# The nodes' security group. Rules are separate resources, so that `apply` keeps those that users add.
#
# Groups created by earlier releases already have CIDR rules for the cluster, and often for clients. AWS refuses a duplicate
# rule, so these rules refer to prefix lists and security groups instead.

locals {
  peers = merge({ cluster = toset(local.networks) }, length(var.client_cidrs) > 0 ? { clients = var.client_cidrs } : {})
}

resource "aws_security_group" "nodes" {
  region      = local.region
  name        = "${local.name}-nodes"
  description = "Nodes of Atoll"
  vpc_id      = aws_vpc.dc.id
  # Inline, because existing groups have exactly this rule. It never changes.
  egress {
    description     = "The package"
    protocol        = "tcp"
    from_port       = 443
    to_port         = 443
    prefix_list_ids = [aws_vpc_endpoint.s3.prefix_list_id]
  }
  lifecycle {
    ignore_changes = [ingress, egress]
  }
}

resource "aws_ec2_managed_prefix_list" "peers" {
  region         = local.region
  for_each       = local.peers
  name           = "${local.name}-${var.datacenter}-${each.key}"
  address_family = "IPv4"
  # Each rule that uses the list counts this many times against the group's quota.
  max_entries = length(each.value)
  dynamic "entry" {
    for_each = each.value
    content {
      cidr = entry.value
    }
  }
}

resource "aws_vpc_security_group_ingress_rule" "quic" {
  region            = local.region
  for_each          = local.peers
  security_group_id = aws_security_group.nodes.id
  description       = "QUIC: ${each.key}"
  ip_protocol       = "udp"
  from_port         = var.plan.port
  to_port           = var.plan.port
  prefix_list_id    = aws_ec2_managed_prefix_list.peers[each.key].id
}

resource "aws_vpc_security_group_ingress_rule" "gateway" {
  region            = local.region
  for_each          = local.gateway_port == null ? {} : local.peers
  security_group_id = aws_security_group.nodes.id
  description       = "HTTP gateway: ${each.key}"
  ip_protocol       = "tcp"
  from_port         = local.gateway_port
  to_port           = local.gateway_port
  prefix_list_id    = aws_ec2_managed_prefix_list.peers[each.key].id
}

resource "aws_vpc_security_group_ingress_rule" "ssh" {
  region                       = local.region
  security_group_id            = aws_security_group.nodes.id
  description                  = "SSH through the Instance Connect endpoint"
  ip_protocol                  = "tcp"
  from_port                    = 22
  to_port                      = 22
  referenced_security_group_id = aws_security_group.services.id
}

resource "aws_vpc_security_group_ingress_rule" "monitoring" {
  region            = local.region
  for_each          = var.monitoring_cidrs
  security_group_id = aws_security_group.nodes.id
  description       = "Metrics and health checks"
  ip_protocol       = "tcp"
  from_port         = local.admin_port
  to_port           = local.admin_port
  cidr_ipv4         = each.key
}

resource "aws_vpc_security_group_egress_rule" "quic" {
  region            = local.region
  security_group_id = aws_security_group.nodes.id
  description       = "QUIC: cluster"
  ip_protocol       = "udp"
  from_port         = var.plan.port
  to_port           = var.plan.port
  prefix_list_id    = aws_ec2_managed_prefix_list.peers["cluster"].id
}

resource "aws_vpc_security_group_egress_rule" "endpoints" {
  region                       = local.region
  security_group_id            = aws_security_group.nodes.id
  description                  = "AWS API endpoints"
  ip_protocol                  = "tcp"
  from_port                    = 443
  to_port                      = 443
  referenced_security_group_id = aws_security_group.services.id
}

resource "aws_vpc_security_group_egress_rule" "collector" {
  region            = local.region
  for_each          = var.collector.cidrs
  security_group_id = aws_security_group.nodes.id
  description       = "OpenTelemetry collector"
  ip_protocol       = "tcp"
  from_port         = var.collector.port
  to_port           = var.collector.port
  cidr_ipv4         = each.key
}
