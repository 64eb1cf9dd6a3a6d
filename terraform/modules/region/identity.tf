# Who a node is. Each secret is made empty; `scripts/fill-secrets` puts the node's certificate and key there, so that
# neither passes through Terraform's state.

locals {
  # Which roles a machine may have.
  for_machines = jsonencode({
    Version   = "2012-10-17"
    Statement = [{ Effect = "Allow", Action = "sts:AssumeRole", Principal = { Service = "ec2.amazonaws.com" } }]
  })
  machine_roles = merge({ for id, role in aws_iam_role.node : id => role.id }, { for role in aws_iam_role.elastic : "elastic" => role.id })
}

resource "aws_secretsmanager_secret" "node" {
  region   = local.region
  for_each = local.nodes
  # With a suffix of its own: a node that returns cannot have the name of a secret that was removed less than 30 days ago.
  name_prefix             = "atoll/${var.plan.cluster}/${each.key}-"
  description             = "Certificate and key of the node ${each.key}"
  recovery_window_in_days = var.allow_destroy ? 0 : 30
  lifecycle {
    ignore_changes = [name, name_prefix]
  }
}

resource "aws_iam_role" "node" {
  for_each           = local.nodes
  name               = "${local.name}-${each.key}"
  assume_role_policy = local.for_machines
}

resource "aws_iam_role_policy" "node" {
  for_each = local.nodes
  name     = "start"
  role     = aws_iam_role.node[each.key].id
  policy = jsonencode({
    Version = "2012-10-17"
    Statement = [
      { Effect = "Allow", Action = "secretsmanager:GetSecretValue", Resource = aws_secretsmanager_secret.node[each.key].arn },
      { Effect = "Allow", Action = "s3:GetObject", Resource = "${aws_s3_bucket.package.arn}/*" },
    ]
  })
}

resource "aws_iam_instance_profile" "node" {
  for_each = local.nodes
  name     = "${local.name}-${each.key}"
  role     = aws_iam_role.node[each.key].name
}
