package s3

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"strings"

	"github.com/minio/minio-go/v7"

	"moldau.dev/moldau/internal/objstore/httpstore"
)

// permissions holds the IAM actions that each operation needs.
var permissions = map[httpstore.Operation]string{
	httpstore.Write: "s3:PutObject",
	// Without s3:ListBucket, S3 responds with AccessDenied to the read of a missing object.
	httpstore.Read:   "s3:GetObject and s3:ListBucket",
	httpstore.List:   "s3:ListBucket",
	httpstore.Delete: "s3:DeleteObject",
}

// isMissingKey reports whether the server has said that an object does not exist. The SDK makes up the same code for
// any response with the status 404, such as that of a proxy, but leaves XMLName empty then.
func isMissingKey(r minio.ErrorResponse) bool { return r.Code == "NoSuchKey" && r.XMLName.Local != "" }

// mayBeTransientDenial reports whether a denied write may succeed if it is repeated. MinIO sometimes denies a permitted
// write while other objects with the same prefix are being deleted.
func mayBeTransientDenial(err error) bool {
	r := minio.ToErrorResponse(err)
	return r.Code == "AccessDenied" && r.Server == "MinIO"
}

func (s *service) Explain(operation httpstore.Operation, err error) *httpstore.Error {
	r, ok := errors.AsType[minio.ErrorResponse](err)
	if !ok {
		return nil
	}
	e := &httpstore.Error{Message: fmt.Sprintf("%s (%s)", strings.TrimRight(r.Message, ". \n"), r.Code)}
	switch code := r.Code; {
	case isMissingKey(r):
		e.Kind = fs.ErrNotExist
	case code == "PreconditionFailed":
		e.Kind, e.Message = fs.ErrExist, "the object already exists"
	case r.StatusCode == http.StatusRequestedRangeNotSatisfiable:
		e.Kind = httpstore.ErrBeyondEnd
	case code == "NoSuchBucket":
		e.Hint = fmt.Sprintf("create the bucket %s, or correct the store URL", s.bucket)
	case code == "NoSuchKey":
		e.Message, e.Hint = "the server responded with 404, but not like an S3 server", "check the endpoint"
	case code == "RequestTimeTooSkewed":
		e.Hint = "synchronize the clock of this machine"
	case code == "InvalidAccessKeyId", code == "SignatureDoesNotMatch", code == "InvalidToken",
		code == "InvalidTokenId", code == "ExpiredToken":
		e.Kind, e.Hint = fs.ErrPermission, "correct or renew the credentials from the "+s.keys.source()
	case code == "AuthorizationHeaderMalformed", code == "InvalidRegion", code == "IllegalLocationConstraintException",
		r.StatusCode == http.StatusMovedPermanently:
		e.Hint = fmt.Sprintf("set the region of the bucket with ?region=%s in the store URL", cmp.Or(r.Region, "NAME"))
	case r.StatusCode == http.StatusForbidden && code != "InvalidObjectState":
		e.Kind = fs.ErrPermission
		e.Hint = fmt.Sprintf("allow %s on the bucket %s for the credentials from the %s",
			permissions[operation], s.bucket, s.keys.source())
	case code == "InvalidObjectState":
		e.Hint = "restore the object from its archive class, and remove the lifecycle rule that moved it there"
	case code == "NotImplemented" && operation == httpstore.Write:
		e.Hint = "use a server that supports conditional writes (If-None-Match)"
	}
	return e
}
