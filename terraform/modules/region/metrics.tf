# Every machine publishes two of its node's metrics to CloudWatch (`node/report`). EC2's own metrics show neither certificates nor
# an autoscaled server that was stopped or terminated.

locals {
  metric_namespace = "Atoll/${var.plan.cluster}"
  report_seconds   = 300 # as in `node/atoll-report.timer`
  report_unit = templatefile("${path.module}/node/atoll-report.service.tftpl", {
    port = local.admin_port, region = local.region, namespace = local.metric_namespace, dc = var.datacenter
  })
}

resource "aws_vpc_endpoint" "metrics" {
  region            = local.region
  vpc_id            = aws_vpc.dc.id
  service_name      = "com.amazonaws.${local.region}.monitoring"
  vpc_endpoint_type = "Interface"
  # Endpoints are billed per zone, and two survive the loss of either.
  subnet_ids          = chunklist(values(aws_subnet.services)[*].id, 2)[0]
  security_group_ids  = [aws_security_group.services.id]
  private_dns_enabled = true
}

resource "aws_iam_role_policy" "metrics" {
  for_each = local.machine_roles
  name     = "metrics"
  role     = each.value
  policy = jsonencode({
    Version = "2012-10-17"
    Statement = [{
      Effect    = "Allow"
      Action    = "cloudwatch:PutMetricData"
      Resource  = "*"
      Condition = { StringEquals = { "cloudwatch:namespace" = local.metric_namespace } }
    }]
  })
}
