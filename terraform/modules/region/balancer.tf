# An internal Network Load Balancer for the gateways. It forwards TCP: TLS ends at the nodes, so client certificates work.

locals {
  has_balancer = var.load_balancer != null
  # The ports of a node that the load balancer connects to.
  balanced_ports = local.has_balancer ? merge({ gateway = local.gateway_port, health = local.admin_port }, local.protocol_ports) : {}

  health_path = try(var.load_balancer.health_path, "/trafficz")
  # Older nodes lack /trafficz. Without 404, the first upgraded node would get all traffic.
  health_codes = local.health_path == "/trafficz" ? "200,404" : "200"
}

resource "aws_lb" "gateway" {
  region                           = local.region
  count                            = local.has_balancer ? 1 : 0
  name_prefix                      = "atoll-"
  load_balancer_type               = "network"
  internal                         = true
  subnets                          = values(aws_subnet.services)[*].id
  security_groups                  = [aws_security_group.balancer[0].id]
  enable_cross_zone_load_balancing = true
  tags                             = { Name = "${local.name}-${var.datacenter}" }
}

# Replies to clients in peered networks need the same routes as the nodes.
resource "aws_route_table_association" "services" {
  region         = local.region
  for_each       = local.has_balancer ? local.dc.racks : {}
  subnet_id      = aws_subnet.services[each.key].id
  route_table_id = aws_route_table.dc.id
}

resource "aws_lb_target_group" "gateway" {
  region      = local.region
  count       = local.has_balancer ? 1 : 0
  name_prefix = "atoll-"
  vpc_id      = aws_vpc.dc.id
  protocol    = "TCP"
  port        = local.gateway_port
  # With preserved addresses, a node cannot reach itself through the load balancer.
  preserve_client_ip = false
  # The longest request timeout that the gateway accepts.
  deregistration_delay = 60
  health_check {
    protocol            = "HTTP"
    port                = local.admin_port
    path                = local.health_path
    matcher             = local.health_codes
    interval            = 10
    timeout             = 5
    healthy_threshold   = 2
    unhealthy_threshold = 2
  }
  lifecycle {
    create_before_destroy = true # AWS refuses to delete a target group that a listener uses
  }
}

resource "aws_lb_target_group_attachment" "node" {
  region           = local.region
  for_each         = toset(local.has_balancer ? keys(local.nodes) : [])
  target_group_arn = aws_lb_target_group.gateway[0].arn
  target_id        = aws_instance.node[each.key].id
}

resource "aws_autoscaling_attachment" "gateway" {
  region                 = local.region
  for_each               = local.has_balancer ? local.elastic_racks : {}
  autoscaling_group_name = aws_autoscaling_group.rack[each.key].name
  lb_target_group_arn    = aws_lb_target_group.gateway[0].arn
}

resource "aws_lb_listener" "gateway" {
  region            = local.region
  count             = local.has_balancer ? 1 : 0
  load_balancer_arn = aws_lb.gateway[0].arn
  protocol          = "TCP"
  port              = var.load_balancer.port
  default_action {
    type             = "forward"
    target_group_arn = aws_lb_target_group.gateway[0].arn
  }
}

resource "aws_security_group" "balancer" {
  region      = local.region
  count       = local.has_balancer ? 1 : 0
  name        = "${local.name}-balancer"
  description = "Load balancer of Atoll"
  vpc_id      = aws_vpc.dc.id
}

resource "aws_vpc_security_group_ingress_rule" "listener" {
  region            = local.region
  for_each          = local.has_balancer ? local.peers : {}
  security_group_id = aws_security_group.balancer[0].id
  description       = "HTTPS: ${each.key}"
  ip_protocol       = "tcp"
  from_port         = var.load_balancer.port
  to_port           = var.load_balancer.port
  prefix_list_id    = aws_ec2_managed_prefix_list.peers[each.key].id
}

resource "aws_vpc_security_group_egress_rule" "to_nodes" {
  region                       = local.region
  for_each                     = local.balanced_ports
  security_group_id            = aws_security_group.balancer[0].id
  description                  = "Nodes: ${each.key}"
  ip_protocol                  = "tcp"
  from_port                    = each.value
  to_port                      = each.value
  referenced_security_group_id = aws_security_group.nodes.id
}

resource "aws_vpc_security_group_ingress_rule" "from_balancer" {
  region                       = local.region
  for_each                     = local.balanced_ports
  security_group_id            = aws_security_group.nodes.id
  description                  = "Load balancer: ${each.key}"
  ip_protocol                  = "tcp"
  from_port                    = each.value
  to_port                      = each.value
  referenced_security_group_id = aws_security_group.balancer[0].id
}
