"""The messages of KIP-848, which kafka-python lacks. The responses cover only refusals."""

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
