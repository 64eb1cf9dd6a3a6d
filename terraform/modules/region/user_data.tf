# What a machine is told when it is made: which node it is, and how it becomes that node (`node/prepare`).

# No node starts before `scripts/fill-secrets`. A machine created after that is a replacement, unlike one that a repeated first
# apply creates. This reads version IDs, not the secret.
data "aws_secretsmanager_secret_versions" "node" {
  region    = local.region
  for_each  = local.nodes
  secret_id = aws_secretsmanager_secret.node[each.key].arn
}

locals {
  # The provider returns null for a secret without versions.
  is_replacement = { for id, secret in data.aws_secretsmanager_secret_versions.node : id => try(length(secret.versions) > 0, false) }

  # Who a machine is that comes with the traffic follows from its number in the cloud (`node/prepare`).
  machine    = "@NODE@"
  runs_ready = [["systemctl", "daemon-reload"], ["systemctl", "enable", "--now", "--no-block", "atoll-prepare.service", "atoll-refresh.timer", "atoll-report.timer"]]

  # EC2 accepts 16 KiB. The user data is compressed, which leaves room for hundreds of nodes.
  user_data_base64_max = 16384 * 4 / 3

  operator_keys = compact([for line in split("\n", var.operator_key) : trimspace(line)])

  # What all machines have.
  common_files = concat([
    { path = "/etc/atoll/topology.toml", content = var.plan.topology },
    { path = "/etc/systemd/system/atoll.service.d/environment.conf", content = local.environment_unit },
    { path = "/etc/systemd/system/atoll-prepare.service", content = file("${path.module}/node/atoll-prepare.service") },
    { path = "/usr/local/lib/atoll/prepare", permissions = "0755", content = file("${path.module}/node/prepare") },
    { path = "/etc/systemd/system/atoll-refresh.service", content = file("${path.module}/node/atoll-refresh.service") },
    { path = "/etc/systemd/system/atoll-refresh.timer", content = file("${path.module}/node/atoll-refresh.timer") },
    { path = "/usr/local/lib/atoll/refresh", permissions = "0755", content = file("${path.module}/node/refresh") },
    { path = "/etc/systemd/system/atoll-report.service", content = local.report_unit },
    { path = "/etc/systemd/system/atoll-report.timer", content = file("${path.module}/node/atoll-report.timer") },
    { path = "/usr/local/lib/atoll/report", permissions = "0755", content = file("${path.module}/node/report") },
    ], [for _ in range(local.is_elastic ? 1 : 0) :
    { path = "/usr/local/lib/atoll/servers", permissions = "0755", content = file("${path.module}/node/servers") }
  ])

  user_data = { for id, node in local.nodes : id => join("", ["#cloud-config\n", yamlencode({
    ssh_authorized_keys = local.operator_keys
    write_files = concat(local.common_files, [
      {
        path = "/etc/atoll/machine.env"
        content = templatefile("${path.module}/node/machine.env.tftpl", {
          node    = id
          region  = local.region
          disk    = aws_ebs_volume.node[id].id
          secret  = aws_secretsmanager_secret.node[id].arn
          package = local.package_url
          sha256  = local.package_sha256
          shared  = local.shared_env
        })
      },
      {
        path = "/etc/atoll/atoll.toml.new"
        content = templatefile("${path.module}/node/atoll.toml.tftpl", {
          node  = id, dc = var.datacenter, rack = node.rack, port = var.plan.port, join = node.join
          admin = "${local.admin_host}:${local.admin_port}", settings = local.settings_toml
        })
      },
      {
        path = "/etc/atoll/client.toml"
        content = templatefile("${path.module}/node/client.toml.tftpl", {
          cluster = var.plan.cluster, dc = var.datacenter, seed = "${node.address}:${var.plan.port}"
        })
      },
      {
        path    = "/etc/systemd/system/var-lib-atoll.mount"
        content = templatefile("${path.module}/node/var-lib-atoll.mount.tftpl", { disk = aws_ebs_volume.node[id].id })
      },
      {
        # systemd reads environment.conf later, so `var.environment` overrides this.
        path    = "/etc/systemd/system/atoll.service.d/cluster.conf"
        content = "[Service]\nEnvironment=ATOLL_CLUSTER_EXISTS=${local.is_replacement[id]}\n"
      },
      { path = "/usr/local/lib/atoll/is-blank", permissions = "0755", content = file("${path.module}/node/is-blank") },
    ])
    runcmd = local.runs_ready
  })]) }

  elastic_user_data = { for rack in keys(local.elastic_racks) : rack => join("", ["#cloud-config\n", yamlencode({
    ssh_authorized_keys = local.operator_keys
    write_files = concat(local.common_files, [
      {
        path = "/etc/atoll/machine.env"
        content = templatefile("${path.module}/node/elastic.env.tftpl", {
          dc         = var.datacenter
          region     = local.region
          bucket     = aws_s3_bucket.package.id
          identities = aws_iam_role.elastic[0].unique_id
          package    = local.package_url
          sha256     = local.package_sha256
          shared     = local.shared_env
        })
      },
      {
        path = "/etc/atoll/atoll.toml.new"
        content = templatefile("${path.module}/node/atoll.toml.tftpl", {
          node  = local.machine, dc = var.datacenter, rack = rack, port = var.plan.port, join = true
          admin = "${local.admin_host}:${local.admin_port}", settings = local.settings_toml
        })
      },
      {
        path = "/etc/atoll/client.toml"
        content = templatefile("${path.module}/node/client.toml.tftpl", {
          cluster = var.plan.cluster, dc = var.datacenter, seed = "127.0.0.1:${var.plan.port}"
        })
      },
      { path = "/etc/systemd/system/atoll-certify.service", content = file("${path.module}/node/atoll-certify.service") },
      { path = "/etc/systemd/system/atoll-certify.timer", content = file("${path.module}/node/atoll-certify.timer") },
      { path = "/usr/local/lib/atoll/certify", permissions = "0755", content = file("${path.module}/node/certify") },
    ])
    runcmd = concat(local.runs_ready, [["systemctl", "enable", "--now", "atoll-certify.timer"]])
  })]) }
}
