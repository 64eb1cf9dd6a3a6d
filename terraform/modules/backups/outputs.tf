output "repository" {
  description = "The value for `ATOLL_BACKUP_REPOSITORY`."
  value       = "s3://${aws_s3_bucket.backups.bucket}/${local.prefix}"
}

output "region" {
  description = "The value for `AWS_REGION`."
  value       = aws_s3_bucket.backups.region
}

output "location" {
  description = "The value for `ATOLL_BACKUP_LOCATION`. Null unless exactly one of `datacenters` is in the bucket's region."
  value       = length(local.locations) == 1 ? local.locations[0] : null
}

output "instance_profile" {
  description = "Instance profile for the machine that runs backups. Do not attach it to a node."
  value       = aws_iam_instance_profile.backups.name
}

output "role_arn" {
  description = "The role of that instance profile."
  value       = aws_iam_role.backups.arn
}
