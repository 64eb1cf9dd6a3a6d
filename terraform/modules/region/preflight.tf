# Exposes the module's arguments in the plan, where `scripts/preflight` checks them.

resource "terraform_data" "preflight" {
  input = {
    datacenter    = var.datacenter
    region        = local.region
    zones         = values(local.dc.racks)[*].zone
    package       = var.package
    architecture  = var.architecture
    instance_type = var.instance_type
    image         = var.image
    settings      = local.settings_toml
    shared_files  = local.shared_files
  }
}
