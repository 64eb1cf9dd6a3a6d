# The Redis and memcached gateways. Both are off by default, and only the load balancer can reach them.

locals {
  has_memcached = var.memcached != null
  # The same on the load balancer and on the nodes.
  protocol_ports  = merge(var.redis ? { redis = 6379 } : {}, local.has_memcached ? { memcached = 11211 } : {})
  forwarded_ports = local.has_balancer ? local.protocol_ports : {}

  protocol_settings = merge({ for name, port in local.protocol_ports : name => "0.0.0.0:${port}" }, {
    memcached_database = try(var.memcached.database, null)
    memcached_client   = try(var.memcached.client, null)
    plaintext          = try(var.memcached.plaintext, false) ? ["memcached"] : null
  })
  has_gateway_tls = try(local.settings.gateway.certificate, null) != null
  url_formats = {
    redis     = "${local.has_gateway_tls ? "rediss" : "redis"}://NAME:PASSWORD@%s:%d/0"
    memcached = "memcached://%s:%d"
  }

  # `memcached.cidrs` replaces the networks that may use the other gateways.
  memcached_cidrs = toset(local.has_balancer && local.has_memcached ? var.memcached.cidrs : [])
  protocol_peers = { for pair in setproduct(keys(local.forwarded_ports), keys(local.peers)) :
    join(": ", pair) => { port = local.forwarded_ports[pair[0]], peer = pair[1] }
    if pair[0] != "memcached" || length(local.memcached_cidrs) == 0
  }
}

resource "aws_lb_target_group" "protocol" {
  region      = local.region
  for_each    = local.protocol_ports
  name_prefix = "atoll-"
  vpc_id      = aws_vpc.dc.id
  protocol    = "TCP"
  port        = each.value
  # With preserved addresses, a node cannot reach itself through the load balancer.
  preserve_client_ip   = false
  deregistration_delay = 60
  # Pooled connections never close by themselves.
  connection_termination = true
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
    precondition {
      condition     = local.has_balancer
      error_message = "`${each.key}` is served through the load balancer: set `load_balancer = {}`."
    }
    precondition {
      condition     = each.value != local.gateway_port && each.value != try(var.load_balancer.port, null)
      error_message = "`${each.key}` uses port ${each.value}: choose another for `load_balancer.port` and `settings.gateway.http`."
    }
    precondition {
      condition     = each.key != "memcached" || !local.has_balancer || local.has_gateway_tls || length(local.memcached_cidrs) > 0
      error_message = "Without `settings.gateway.certificate`, memcached cannot check client certificates: set `memcached.cidrs`."
    }
  }
}

resource "aws_lb_target_group_attachment" "protocol" {
  region           = local.region
  for_each         = { for pair in setproduct(keys(local.forwarded_ports), keys(local.nodes)) : join(": ", pair) => pair }
  target_group_arn = aws_lb_target_group.protocol[each.value[0]].arn
  target_id        = aws_instance.node[each.value[1]].id
}

resource "aws_autoscaling_attachment" "protocol" {
  region                 = local.region
  for_each               = { for pair in setproduct(keys(local.forwarded_ports), keys(local.elastic_racks)) : join(": ", pair) => pair }
  lb_target_group_arn    = aws_lb_target_group.protocol[each.value[0]].arn
  autoscaling_group_name = aws_autoscaling_group.rack[each.value[1]].name
}

resource "aws_lb_listener" "protocol" {
  region            = local.region
  for_each          = local.forwarded_ports
  load_balancer_arn = aws_lb.gateway[0].arn
  protocol          = "TCP"
  port              = each.value
  default_action {
    type             = "forward"
    target_group_arn = aws_lb_target_group.protocol[each.key].arn
  }
}

resource "aws_vpc_security_group_ingress_rule" "protocol" {
  region            = local.region
  for_each          = local.protocol_peers
  security_group_id = aws_security_group.balancer[0].id
  description       = each.key
  ip_protocol       = "tcp"
  from_port         = each.value.port
  to_port           = each.value.port
  prefix_list_id    = aws_ec2_managed_prefix_list.peers[each.value.peer].id
}

resource "aws_vpc_security_group_ingress_rule" "memcached" {
  region            = local.region
  for_each          = local.memcached_cidrs
  security_group_id = aws_security_group.balancer[0].id
  description       = "memcached: named network"
  ip_protocol       = "tcp"
  from_port         = local.protocol_ports.memcached
  to_port           = local.protocol_ports.memcached
  cidr_ipv4         = each.key
}
