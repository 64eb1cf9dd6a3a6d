# Private subnets: nothing here has a public address, and there is no way out to the internet.

resource "aws_vpc" "dc" {
  region               = local.region
  cidr_block           = local.dc.cidr
  enable_dns_support   = true
  enable_dns_hostnames = true
  tags                 = { Name = "${local.name}-${var.datacenter}" }
  lifecycle {
    # A change of either would replace every node. Ignoring it leaves the deployed value in `self`, also in the state of an
    # earlier release. Datacenters have distinct networks, so this catches a changed `datacenter` too.
    ignore_changes = [region, cidr_block]
    postcondition {
      condition     = self.region == local.region && self.cidr_block == local.dc.cidr
      error_message = <<-EOT
        The nodes in ${self.region} (${self.cidr_block}) cannot move to ${local.region} (${local.dc.cidr}): that would destroy them. Undo the change of `region`, `cidr` or `datacenter`.

        To move a datacenter, add a new one with `scripts/change-nodes`, give your keyspaces replicas there, and then remove the old one with the same command. If the cluster has never run, start again with `terraform destroy`.
      EOT
    }
  }
}

resource "aws_subnet" "nodes" {
  region            = local.region
  for_each          = local.dc.racks
  vpc_id            = aws_vpc.dc.id
  availability_zone = each.value.zone
  cidr_block        = each.value.nodes_cidr
  tags              = { Name = "${local.name}-${var.datacenter}-${each.key}" }
}

# Endpoints take any free address, so they are kept apart from the fixed ones of nodes.
resource "aws_subnet" "services" {
  region            = local.region
  for_each          = local.dc.racks
  vpc_id            = aws_vpc.dc.id
  availability_zone = each.value.zone
  cidr_block        = each.value.services_cidr
  tags              = { Name = "${local.name}-${var.datacenter}-${each.key}-services" }
  lifecycle {
    create_before_destroy = true # a subnet can only go once the endpoints have left it
  }
}

resource "aws_route_table" "dc" {
  region = local.region
  vpc_id = aws_vpc.dc.id
  tags   = { Name = "${local.name}-${var.datacenter}" }
}

resource "aws_route_table_association" "nodes" {
  region         = local.region
  for_each       = aws_subnet.nodes
  subnet_id      = each.value.id
  route_table_id = aws_route_table.dc.id
}

resource "aws_vpc_endpoint" "s3" {
  region            = local.region
  vpc_id            = aws_vpc.dc.id
  service_name      = "com.amazonaws.${local.dc.region}.s3"
  vpc_endpoint_type = "Gateway"
  route_table_ids   = [aws_route_table.dc.id]
}

resource "aws_vpc_endpoint" "secrets" {
  region              = local.region
  vpc_id              = aws_vpc.dc.id
  service_name        = "com.amazonaws.${local.dc.region}.secretsmanager"
  vpc_endpoint_type   = "Interface"
  subnet_ids          = values(aws_subnet.services)[*].id
  security_group_ids  = [aws_security_group.services.id]
  private_dns_enabled = true
}

# The operator's way in: a tunnel to port 22 of a node, for whoever the cloud lets open one. AWS allows one such endpoint
# in a VPC, so it depends on the first zone.
resource "aws_ec2_instance_connect_endpoint" "operator" {
  region             = local.region
  subnet_id          = values(aws_subnet.services)[0].id
  security_group_ids = [aws_security_group.services.id]
  preserve_client_ip = false
}

resource "aws_security_group" "services" {
  region      = local.region
  name        = "${local.name}-services"
  description = "Endpoints beside the nodes of Atoll"
  vpc_id      = aws_vpc.dc.id
  ingress {
    description = "Nodes ask for their secrets"
    protocol    = "tcp"
    from_port   = 443
    to_port     = 443
    cidr_blocks = values(local.dc.racks)[*].nodes_cidr
  }
  # This includes the rule above, which stays so that an upgrade revokes nothing that nodes are using.
  ingress {
    description = "Private DNS sends the whole VPC to the endpoints"
    protocol    = "tcp"
    from_port   = 443
    to_port     = 443
    cidr_blocks = [local.dc.cidr]
  }
  egress {
    description = "The operator reaches nodes"
    protocol    = "tcp"
    from_port   = 22
    to_port     = 22
    cidr_blocks = values(local.dc.racks)[*].nodes_cidr
  }
}
