variable "bucket" {
  description = "Globally unique name of the new bucket. It cannot be changed later."
  type        = string
  nullable    = false
  validation {
    condition     = can(regex("^[a-z0-9][a-z0-9-]{1,61}[a-z0-9]$", var.bucket))
    error_message = "`bucket` must have 3 to 63 lowercase letters, digits or hyphens, with no hyphen at either end."
  }
}

variable "datacenters" {
  description = "The AWS region of each datacenter. The one in the bucket's region is the `location` that residency rules must permit."
  type        = map(string)
  default     = {}
  nullable    = false
  validation {
    condition     = alltrue([for name, region in var.datacenters : can(regex("^[A-Za-z0-9][A-Za-z0-9._-]*$", name)) && can(regex("^[a-z-]+-[0-9]+$", region))])
    error_message = "`datacenters` maps the name of each datacenter to its AWS region, such as `{ eu = \"eu-west-1\" }`."
  }
}

variable "noncurrent_days" {
  description = "Days for which deleted or overwritten objects can be recovered."
  type        = number
  default     = 30
  nullable    = false
  validation {
    condition     = var.noncurrent_days >= 1 && var.noncurrent_days == floor(var.noncurrent_days)
    error_message = "`noncurrent_days` must be a whole number, at least 1."
  }
}
