# Alarms on EC2's status checks of the fixed machines, and on the metrics that all nodes publish (`metrics.tf`).

resource "aws_sns_topic" "alarms" {
  region = local.region
  name   = "${local.name}-${var.datacenter}-alarms"
}

resource "aws_sns_topic_subscription" "email" {
  region    = local.region
  count     = var.alarm_email == "" ? 0 : 1
  topic_arn = aws_sns_topic.alarms.arn
  protocol  = "email"
  endpoint  = var.alarm_email
}

# No `ec2:recover` action: instance types that support recovery have it by default, and AWS refuses the action for the others.
resource "aws_cloudwatch_metric_alarm" "host" {
  region              = local.region
  for_each            = local.nodes
  alarm_name          = "${local.name}-${each.key}-host"
  alarm_description   = "The host of ${each.key} is broken. AWS moves most instance types to another host. If the alarm persists, run scripts/replace-nodes ${each.key}."
  namespace           = "AWS/EC2"
  metric_name         = "StatusCheckFailed_System"
  dimensions          = { InstanceId = aws_instance.node[each.key].id }
  statistic           = "Maximum"
  comparison_operator = "GreaterThanThreshold"
  threshold           = 0
  period              = 60
  evaluation_periods  = 2
  alarm_actions       = [aws_sns_topic.alarms.arn]
}

resource "aws_cloudwatch_metric_alarm" "machine" {
  region              = local.region
  for_each            = local.nodes
  alarm_name          = "${local.name}-${each.key}-machine"
  alarm_description   = "The machine of ${each.key} does not answer. Restart it, or replace it with scripts/replace-nodes ${each.key}."
  namespace           = "AWS/EC2"
  metric_name         = "StatusCheckFailed_Instance"
  dimensions          = { InstanceId = aws_instance.node[each.key].id }
  statistic           = "Maximum"
  comparison_operator = "GreaterThanThreshold"
  threshold           = 0
  period              = 60
  evaluation_periods  = 5
  treat_missing_data  = "breaching"
  alarm_actions       = [aws_sns_topic.alarms.arn]
}

resource "aws_cloudwatch_metric_alarm" "nodes_down" {
  region              = local.region
  alarm_name          = "${local.name}-${var.datacenter}-nodes-down"
  alarm_description   = "A fixed or autoscaled node of ${var.datacenter} is down, or no node reports. Run scripts/atoll status. Machines from earlier modules report only after scripts/replace-nodes."
  namespace           = local.metric_namespace
  metric_name         = "NodesDown"
  dimensions          = { Datacenter = var.datacenter }
  statistic           = "Maximum"
  comparison_operator = "GreaterThanThreshold"
  threshold           = 0
  period              = local.report_seconds
  evaluation_periods  = 3 # longer than the replacement of a machine
  treat_missing_data  = "breaching"
  alarm_actions       = [aws_sns_topic.alarms.arn]
}

resource "aws_cloudwatch_metric_alarm" "certificates" {
  region              = local.region
  alarm_name          = "${local.name}-${var.datacenter}-certificates"
  alarm_description   = "A node, gateway or CA certificate in ${var.datacenter} expires within 14 days; scripts/atoll status names it. Run atoll cert renew, or rotate the CA, and then scripts/fill-secrets."
  namespace           = local.metric_namespace
  metric_name         = "CertificateDaysLeft"
  dimensions          = { Datacenter = var.datacenter }
  statistic           = "Minimum"
  comparison_operator = "LessThanThreshold"
  threshold           = 14 # autoscaled servers have 29 to 30 days left while their renewal works
  period              = local.report_seconds
  evaluation_periods  = 1
  treat_missing_data  = "ignore" # `nodes_down` reports that
  alarm_actions       = [aws_sns_topic.alarms.arn]
}
