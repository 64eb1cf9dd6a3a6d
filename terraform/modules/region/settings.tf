# The node configuration apart from its identity: this module's defaults, overridden by `var.settings`.

locals {
  admin_port = 7401
  admin_host = local.has_balancer || length(var.monitoring_cidrs) > 0 ? "0.0.0.0" : "127.0.0.1"

  default_settings = merge(
    # Compaction reads about as much as it writes, so a quarter leaves half of the throughput to requests.
    { storage = { compaction_bytes_per_second_max = "${floor(var.disk.throughput / 4)}MiB" } },
    local.is_elastic ? { scale = { command = ["/usr/local/lib/atoll/servers", local.region, tostring(var.plan.port)] } } : {},
    local.has_balancer ? { gateway = merge(local.protocol_settings, {
      http        = "0.0.0.0:7480"
      certificate = "certs/${local.gateway_name}.crt"
      key         = "certs/${local.gateway_name}.key"
    }) } : {},
  )
  settings = { for section in keys(merge(local.default_settings, var.settings)) :
    section => merge(try(local.default_settings[section], {}), try(var.settings[section], {}))
  }
  # JSON strings, numbers, booleans and arrays are also valid TOML.
  settings_toml = join("\n", flatten([for section, values in local.settings :
    ["[${section}]", [for key, value in values : "${key} = ${jsonencode(value)}" if value != null], ""]
  ]))

  gateway_port = try(tonumber(regex(":(\\d+)$", local.settings.gateway.http)[0]), null)

  # systemd expands `%`, which percent-encoded OTEL_* values contain.
  environment_unit = join("\n", concat(["[Service]"], [for name, value in var.environment :
    "Environment=${replace(jsonencode("${name}=${value}"), "%", "%%")}"
  ], [""]))
}
