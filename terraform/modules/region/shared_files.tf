# Secret files that all nodes of the datacenter share. `scripts/fill-secrets` uploads them, so they stay out of the state.

locals {
  gateway_name     = "gateway-${var.datacenter}"
  shared_files     = sort(setunion(var.secret_files, local.has_balancer ? ["${local.gateway_name}.crt", "${local.gateway_name}.key"] : []))
  has_shared_files = length(local.shared_files) > 0
  shared_env = join("", [for secret in aws_secretsmanager_secret.shared :
    "SHARED_SECRET=${secret.arn}\nSHARED_FILES='${join(" ", local.shared_files)}'\n"
  ])
}

resource "aws_secretsmanager_secret" "shared" {
  region                  = local.region
  count                   = local.has_shared_files ? 1 : 0
  name_prefix             = "atoll/${var.plan.cluster}/${var.datacenter}-shared-"
  description             = "Files for all nodes in ${var.datacenter}"
  recovery_window_in_days = var.allow_destroy ? 0 : 30
}

resource "aws_iam_role_policy" "shared" {
  for_each = local.has_shared_files ? local.machine_roles : {}
  name     = "shared-files"
  role     = each.value
  policy = jsonencode({
    Version   = "2012-10-17"
    Statement = [{ Effect = "Allow", Action = "secretsmanager:GetSecretValue", Resource = aws_secretsmanager_secret.shared[0].arn }]
  })
}
