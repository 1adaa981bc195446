"""What stores answer that are asked as Amazon's S3 is, in their own words, and what a policy lets through."""

import re

from tests.support.backup.s3_fault_proxy import Fault, FaultRule, S3Request


def refuse_conditions(asked: S3Request) -> Fault | None:
    """OVHcloud until June 2026: ovh/public-cloud-roadmap#671; the words are those of S3 (ceph/s3-tests#218)."""
    if "if-none-match" not in asked.headers:
        return None
    return Fault(501, "NotImplemented", message="A header you provided implies functionality that is not implemented")


def refuse_checksums(asked: S3Request) -> Fault | None:
    """Backblaze B2: "Unsupported Features" in backblaze.com/docs/cloud-storage-s3-compatible-api; nocobase#6872."""
    refused = next((name for name in asked.headers if re.match("x-amz-(sdk-)?checksum-", name)), "")
    if not refused:
        return None
    return Fault(400, "InvalidArgument", message=f"Unsupported header '{refused}' received for this API call.")


def refuse_conditions_and_checksums(asked: S3Request) -> Fault | None:
    return refuse_checksums(asked) or refuse_conditions(asked)


# github.com/vmware-tanzu/velero-plugin-for-aws, README, "Set permissions for Velero"
VELERO = frozenset(
    {
        "s3:GetObject",
        "s3:DeleteObject",
        "s3:PutObject",
        "s3:AbortMultipartUpload",
        "s3:ListMultipartUploadParts",
        "s3:ListBucket",
    }
)
LESS_THAN_VELERO = frozenset({"s3:GetObject", "s3:PutObject", "s3:ListBucket"})
EVERYTHING = VELERO | {"s3:ListBucketMultipartUploads", "s3:ListBucketVersions"}


# docs.aws.amazon.com, "Required permissions for Amazon S3 API operations": by what is asked, and a word of the query
NEEDED = {
    ("bucket", ""): "s3:ListBucket",
    ("bucket", "uploads"): "s3:ListBucketMultipartUploads",
    ("bucket", "versions"): "s3:ListBucketVersions",
    ("GET", ""): "s3:GetObject",
    ("GET", "uploadId"): "s3:ListMultipartUploadParts",
    ("HEAD", ""): "s3:GetObject",
    ("PUT", ""): "s3:PutObject",
    ("POST", ""): "s3:PutObject",
    ("DELETE", ""): "s3:DeleteObject",
    ("DELETE", "uploadId"): "s3:AbortMultipartUpload",
}


def get_permission(asked: S3Request) -> str:
    """The one that a request needs."""
    about = asked.verb if "/" in asked.path.strip("/") else "bucket"
    words = set(re.findall(r"\w+", asked.query))
    return next((NEEDED[about, word] for word in words if (about, word) in NEEDED), NEEDED[about, ""])


def allow_only(rights: frozenset[str] = EVERYTHING, without: str = "") -> FaultRule:
    """Whatever needs another right is refused."""

    def judged(asked: S3Request) -> Fault | None:
        if (needed := get_permission(asked)) in rights - {without}:
            return None
        return Fault(403, "AccessDenied", message=f"User is not authorized to perform: {needed}")

    return judged
