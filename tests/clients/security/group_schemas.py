"""The messages of KIP-848 and KIP-932, which kafka-python lacks. The responses cover only refusals."""

from typing import Any


def field(name: str, kind: str, **more: object) -> dict[str, Any]:
    return {"name": name, "type": kind, "versions": "0+", **more}


def message(key: int, *fields: object) -> dict[str, Any]:
    return {"name": "message", "apiKey": key, "flexibleVersions": "0+", "fields": fields}


THROTTLE = field("ThrottleTimeMs", "int32")
ERROR = [field("ErrorCode", "int16"), field("ErrorMessage", "string")]
GROUP_SCHEMAS = {
    "ConsumerGroupHeartbeatRequest": message(
        68,
        field("GroupId", "string", entityType="groupId"),
        field("MemberId", "string"),
        field("MemberEpoch", "int32"),
        field("InstanceId", "string"),
        field("RackId", "string"),
        field("RebalanceTimeoutMs", "int32"),
        field("SubscribedTopicNames", "[]string", entityType="topicName"),
        field("SubscribedTopicRegex", "string", versions="1+"),
        field("ServerAssignor", "string"),
        field("TopicPartitions", "[]TopicPartitions", nullableVersions="0+"),
    ),
    "ConsumerGroupHeartbeatResponse": message(
        68,
        THROTTLE,
        *ERROR,
        field("MemberId", "string"),
        field("MemberEpoch", "int32"),
        field("HeartbeatIntervalMs", "int32"),
        field("HasAssignment", "int8"),
    ),
    "ConsumerGroupDescribeRequest": message(
        69,
        field("GroupIds", "[]string", entityType="groupId"),
        field("IncludeAuthorizedOperations", "bool"),
    ),
    "ConsumerGroupDescribeResponse": message(
        69,
        THROTTLE,
        field(
            "Groups",
            "[]Group",
            fields=[
                *ERROR,
                field("GroupId", "string"),
                field("GroupState", "string"),
                field("GroupEpoch", "int32"),
                field("AssignmentEpoch", "int32"),
                field("AssignorName", "string"),
                field("Members", "[]Member"),
                field("AuthorizedOperations", "int32"),
            ],
        ),
    ),
}

GROUP = field("GroupId", "string", entityType="groupId")
MEMBER = [GROUP, field("MemberId", "string"), field("Epoch", "int32")]
TOPIC = field("TopicName", "string", entityType="topicName")
RENEWS = field("IsRenewAck", "bool", versions="2+")
TOPIC_IDS = field(
    "Topics",
    "[]Topic",
    fields=[
        field("TopicId", "uuid"),
        field(
            "Partitions",
            "[]Partition",
            fields=[field("Index", "int32"), field("Batches", "[]Batch")],
        ),
    ],
)
RESPONSES = [field("Responses", "[]Topic"), field("NodeEndpoints", "[]Node")]
STARTS = field("Partitions", "[]Start", fields=[field("Index", "int32"), field("Offset", "int64")])
WANTED = field(
    "Topics", "[]Topic", nullableVersions="0+", fields=[TOPIC, field("Partitions", "[]int32")]
)
# The key, the request and the response.
SHARE_APIS: dict[str, tuple[int, list[Any], list[Any]]] = {
    "ShareGroupHeartbeat": (
        76,
        [*MEMBER, field("RackId", "string"), field("Names", "[]string", entityType="topicName")],
        list(GROUP_SCHEMAS["ConsumerGroupHeartbeatResponse"]["fields"]),
    ),
    "ShareGroupDescribe": (
        77,
        list(GROUP_SCHEMAS["ConsumerGroupDescribeRequest"]["fields"]),
        list(GROUP_SCHEMAS["ConsumerGroupDescribeResponse"]["fields"]),
    ),
    "ShareFetch": (
        78,
        [
            *MEMBER,
            *(field(it, "int32", default=1) for it in ["Wait", "Min", "Max", "Records", "Batch"]),
            field("ShareAcquireMode", "int8", versions="2+"),
            RENEWS,
            TOPIC_IDS,
            field("Forgotten", "[]Topic"),
        ],
        [THROTTLE, *ERROR, field("LockMs", "int32"), *RESPONSES],
    ),
    "ShareAcknowledge": (
        79,
        [*MEMBER, RENEWS, TOPIC_IDS],
        [THROTTLE, *ERROR, field("LockMs", "int32", versions="2+"), *RESPONSES],
    ),
    "DescribeShareGroupOffsets": (
        90,
        [field("Groups", "[]Group", fields=[GROUP, WANTED])],
        [THROTTLE, field("Groups", "[]Group", fields=[GROUP, field("Topics", "[]Topic"), *ERROR])],
    ),
    "AlterShareGroupOffsets": (
        91,
        [GROUP, field("Topics", "[]Topic", fields=[TOPIC, STARTS])],
        [THROTTLE, *ERROR, field("Responses", "[]Topic")],
    ),
    "DeleteShareGroupOffsets": (
        92,
        [GROUP, field("Topics", "[]Topic", fields=[TOPIC])],
        [THROTTLE, *ERROR, field("Responses", "[]Topic")],
    ),
}
for api, (key, request, response) in SHARE_APIS.items():
    GROUP_SCHEMAS[f"{api}Request"] = message(key, *request)
    GROUP_SCHEMAS[f"{api}Response"] = message(key, *response)
