variable "bucket" {
  description = "Globally unique name of the new bucket. It cannot be changed later."
  type        = string
  nullable    = false
  validation {
    condition     = can(regex("^[a-z0-9][a-z0-9-]{1,61}[a-z0-9]$", var.bucket))
    error_message = "`bucket` must have 3 to 63 lowercase letters, digits or hyphens, with no hyphen at either end."
  }
}
