# A bucket for `atoll backup`, and a role for the machine that runs it. Nodes get no access.

data "aws_partition" "current" {}

data "aws_region" "current" {}

locals {
  # Built from the name, so that a plan shows the complete policies.
  arn    = "arn:${data.aws_partition.current.partition}:s3:::${var.bucket}"
  prefix = "atoll"
  # The datacenters in the region of the bucket.
  locations = [for name, region in var.datacenters : name if region == data.aws_region.current.region]
}

resource "aws_s3_bucket" "backups" {
  bucket        = var.bucket
  force_destroy = false
  lifecycle {
    prevent_destroy = true
  }
}

resource "aws_s3_bucket_public_access_block" "backups" {
  bucket                  = aws_s3_bucket.backups.id
  block_public_acls       = true
  block_public_policy     = true
  ignore_public_acls      = true
  restrict_public_buckets = true
}

resource "aws_s3_bucket_policy" "backups" {
  bucket = aws_s3_bucket.backups.id
  policy = jsonencode({
    Version = "2012-10-17"
    Statement = [{
      Effect    = "Deny"
      Principal = "*"
      Action    = "s3:*"
      Resource  = [local.arn, "${local.arn}/*"]
      Condition = { Bool = { "aws:SecureTransport" = "false" } }
    }]
  })
  depends_on = [aws_s3_bucket_public_access_block.backups]
}

resource "aws_s3_bucket_server_side_encryption_configuration" "backups" {
  bucket = aws_s3_bucket.backups.id
  rule {
    apply_server_side_encryption_by_default {
      sse_algorithm = "AES256"
    }
  }
}

resource "aws_s3_bucket_versioning" "backups" {
  bucket = aws_s3_bucket.backups.id
  versioning_configuration {
    status = "Enabled"
  }
}

# Current versions must never expire: the newest backup can need an object of any age.
resource "aws_s3_bucket_lifecycle_configuration" "backups" {
  bucket = aws_s3_bucket.backups.id
  rule {
    id     = "expire-old-versions"
    status = "Enabled"
    filter {}
    noncurrent_version_expiration {
      noncurrent_days = var.noncurrent_days
    }
    expiration {
      expired_object_delete_marker = true
    }
    abort_incomplete_multipart_upload {
      days_after_initiation = 1
    }
  }
  depends_on = [aws_s3_bucket_versioning.backups]
}

resource "aws_iam_role" "backups" {
  name_prefix = "atoll-backup-"
  description = "Backups of Atoll in the bucket ${var.bucket}"
  assume_role_policy = jsonencode({
    Version   = "2012-10-17"
    Statement = [{ Effect = "Allow", Action = "sts:AssumeRole", Principal = { Service = "ec2.amazonaws.com" } }]
  })
}

resource "aws_iam_role_policy" "backups" {
  name = "backups"
  role = aws_iam_role.backups.id
  policy = jsonencode({
    Version = "2012-10-17"
    Statement = [
      # Also makes S3 answer 404 instead of 403 for a missing object.
      { Effect = "Allow", Action = "s3:ListBucket", Resource = local.arn },
      # No s3:DeleteObjectVersion: whatever this role deletes or overwrites stays recoverable.
      { Effect = "Allow", Action = ["s3:GetObject", "s3:PutObject", "s3:DeleteObject"], Resource = "${local.arn}/${local.prefix}/*" },
    ]
  })
}

resource "aws_iam_instance_profile" "backups" {
  name = aws_iam_role.backups.name
  role = aws_iam_role.backups.name
}
