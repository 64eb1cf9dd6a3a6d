"""CloudWatch alarms over the Smithy RPC v2 CBOR protocol, which the provider uses and moto lacks."""

from collections import defaultdict

import cbor2
from moto.core import DEFAULT_ACCOUNT_ID
from moto.moto_server.werkzeug_app import DomainDispatcherApplication
from werkzeug import Request, Response

PREFIX = "/service/GraniteServiceVersion20100801/operation/"
regions = defaultdict(dict)
dispatch = DomainDispatcherApplication.__call__


def answer(region, operation, body):
    alarms = regions[region]
    match operation:
        case "PutMetricAlarm":
            arn = f"arn:aws:cloudwatch:{region}:{DEFAULT_ACCOUNT_ID}:alarm:{body['AlarmName']}"
            alarms[body["AlarmName"]] = {**body, "AlarmArn": arn}
        case "DeleteAlarms":
            for name in body["AlarmNames"]:
                alarms.pop(name, None)
        case "DescribeAlarms":
            return {"MetricAlarms": [alarms[name] for name in body["AlarmNames"] if name in alarms]}
        case "ListTagsForResource":
            return {"Tags": alarms[body["ResourceARN"].split(":")[-1]].get("Tags", [])}
        case _:
            raise NotImplementedError(operation)
    return {}


def serve(application, environ, start_response):
    if not environ["PATH_INFO"].startswith(PREFIX):
        return dispatch(application, environ, start_response)
    request = Request(environ)
    region = request.headers["Authorization"].split("/")[2]
    body = answer(region, request.path.removeprefix(PREFIX), cbor2.loads(request.get_data()))
    headers = {"smithy-protocol": "rpc-v2-cbor", "Content-Type": "application/cbor"}
    return Response(cbor2.dumps(body), headers=headers)(environ, start_response)


DomainDispatcherApplication.__call__ = serve
