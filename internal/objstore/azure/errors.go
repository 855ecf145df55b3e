package azure

import (
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"strings"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"

	"moldau.dev/moldau/internal/objstore/httpstore"
)

// credential is the name of a kind of credentials.
type credential string

const (
	accountKey credential = "account key"
	sasToken   credential = "SAS token"
	identity   credential = "identity"
)

var errExists = &httpstore.Error{Kind: fs.ErrExist, Message: "the object already exists"}

func (s *service) Explain(operation httpstore.Operation, err error) *httpstore.Error {
	r, ok := errors.AsType[*azcore.ResponseError](err)
	if !ok {
		return nil
	}
	e := &httpstore.Error{
		Message: strings.TrimSpace(fmt.Sprint("the server responded with ", r.StatusCode, " ", r.ErrorCode)),
	}
	switch code := r.ErrorCode; {
	case code == "BlobNotFound":
		e.Kind = fs.ErrNotExist
	case code == "BlobAlreadyExists", code == "ConditionNotMet":
		return errExists
	case r.StatusCode == http.StatusRequestedRangeNotSatisfiable:
		e.Kind = httpstore.ErrBeyondEnd
	case code == "ContainerNotFound":
		e.Hint = fmt.Sprintf("create the container %s, or correct the store URL", s.container)
	case code == "BlobArchived":
		e.Hint = "rehydrate the blob, and remove the lifecycle rule that moved it to the archive tier"
	case code == "AuthorizationPermissionMismatch", code == "AuthorizationResourceTypeMismatch":
		e.Kind, e.Hint = fs.ErrPermission, s.permissionHint(operation)
	case r.StatusCode == http.StatusForbidden, r.StatusCode == http.StatusUnauthorized:
		e.Kind = fs.ErrPermission
		e.Hint = fmt.Sprintf("correct or renew the %s, and check the clock of this machine and the network rules of "+
			"the storage account", s.credential)
	case r.StatusCode == http.StatusNotFound, code == "InvalidUri":
		e.Hint = "check the endpoint and the name of the storage account"
	}
	return e
}

func (s *service) permissionHint(operation httpstore.Operation) string {
	if s.credential == sasToken {
		return fmt.Sprintf("use a SAS token with the permission %q on the container %s", operation, s.container)
	}
	return fmt.Sprintf("give the %s the role Storage Blob Data Contributor on the container %s",
		s.credential, s.container)
}
