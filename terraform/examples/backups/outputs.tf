output "repository" {
  description = "The value for `ATOLL_BACKUP_REPOSITORY`."
  value       = module.backups.repository
}

output "region" {
  description = "The value for `AWS_REGION`."
  value       = module.backups.region
}

output "location" {
  description = "The value for `ATOLL_BACKUP_LOCATION`: the datacenter in the bucket's region."
  value       = module.backups.location
}

output "instance_profile" {
  description = "Instance profile for the machine that runs backups. Do not attach it to a node."
  value       = module.backups.instance_profile
}

output "role_arn" {
  description = "The role of that instance profile."
  value       = module.backups.role_arn
}
