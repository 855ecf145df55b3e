// Package servicetag lets a Kafka client find the HTTP services of a broker, and log in to them (ADR 22). Both queries
// are tagged fields of DescribeCluster, and neither needs a permission.
package servicetag

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka/extension"
)

// maxQuerySize and maxResultSize limit the payloads in bytes.
const maxQuerySize, maxResultSize = 1 << 10, 64 << 10

// ErrUnsupported is returned if a broker ignores a query, as Apache Kafka does.
var ErrUnsupported = errors.New("the broker is Apache Kafka, an older Moldau, or a node without HTTP services")

// ClusterHeader is an HTTP header with a cluster ID. A service responds to such a request without a login and with no
// other effect. The status is 200 if it belongs to that cluster, and 421 if it does not.
const ClusterHeader = "Moldau-Check-Cluster"

// Directory lists the HTTP services of one broker.
type Directory struct {
	Services map[string]Service `json:"services"`
	// Certificates holds the SHA-256 hashes of the certificates in the key store of the HTTPS ports.
	Certificates [][]byte `json:"certificates,omitempty"`
}

// Service tells one client where it finds an HTTP service.
type Service struct {
	// URLs have no trailing slash. The preferred one comes first.
	URLs []string `json:"urls,omitempty"`
	// Problem explains why there is no URL.
	Problem string `json:"problem,omitempty"`
}

// Describe returns the directory of the broker that receives the request.
func Describe(ctx context.Context, broker kmsg.Requestor) (Directory, error) {
	return call[Directory](ctx, broker, extension.ServicesTag, struct{}{})
}

// WantsDirectory reports whether a request comes from Describe.
func WantsDirectory(req *kmsg.DescribeClusterRequest) bool {
	_, ok := extension.GetJSON[struct{}](&req.UnknownTags, extension.ServicesTag, maxQuerySize)
	return ok
}

// AddTo adds the directory to a response.
func (d Directory) AddTo(resp *kmsg.DescribeClusterResponse) {
	extension.PutJSON(&resp.UnknownTags, extension.ServicesTag, d)
}

const (
	// TokenPrefix starts every login token. It tells such a token from a password and from an OAuth token.
	TokenPrefix = "moldau-login-"
	// MaxLifetime limits how long a login with a token lasts.
	MaxLifetime = 12 * time.Hour
	// SingleUseDeadline is the time within which a single-use token must be presented.
	SingleUseDeadline = 5 * time.Minute
)

// IsToken reports whether a secret is meant as a login token.
func IsToken(secret string) bool { return strings.HasPrefix(secret, TokenPrefix) }

// TokenRequest asks for a token that stands for the principal of the connection.
type TokenRequest struct {
	// LifetimeMs must be positive and at most MaxLifetime. The token ends earlier if the client's credential does.
	LifetimeMs int64 `json:"lifetimeMs"`
	// IsSingleUse makes the token invalid when a node has accepted it. The resulting login lasts for LifetimeMs.
	IsSingleUse bool `json:"singleUse,omitempty"`
}

// Token is a secret with which its holder logs in to the HTTP services of any broker.
type Token struct {
	Secret    string    `json:"token"`
	Principal string    `json:"principal"`
	Expires   time.Time `json:"expires"`
}

// RequestToken returns a new login token. The error matches kerr.DelegationTokenRequestNotAllowed if the client has not
// authenticated.
func RequestToken(ctx context.Context, broker kmsg.Requestor, r TokenRequest) (Token, error) {
	return call[Token](ctx, broker, extension.LoginTokenTag, r)
}

// TokenRequestOf returns the query of a request that comes from RequestToken.
func TokenRequestOf(req *kmsg.DescribeClusterRequest) (TokenRequest, bool) {
	return extension.GetJSON[TokenRequest](&req.UnknownTags, extension.LoginTokenTag, maxQuerySize)
}

// AddTo adds the token to a response.
func (t Token) AddTo(resp *kmsg.DescribeClusterResponse) {
	extension.PutJSON(&resp.UnknownTags, extension.LoginTokenTag, t)
}

// brokerError has the broker's message in place of the general description of its code.
type brokerError struct {
	code    error
	message string
}

func (e brokerError) Error() string { return e.message }
func (e brokerError) Unwrap() error { return e.code }

func call[T any](ctx context.Context, broker kmsg.Requestor, tag uint32, query any) (result T, err error) {
	req := kmsg.NewPtrDescribeClusterRequest()
	extension.PutJSON(&req.UnknownTags, tag, query)
	resp, err := req.RequestWith(ctx, broker)
	if err != nil {
		return result, fmt.Errorf("ask a broker: %w", err)
	}
	if code := kerr.ErrorForCode(resp.ErrorCode); code != nil && resp.ErrorMessage != nil {
		return result, brokerError{code, *resp.ErrorMessage}
	} else if code != nil {
		return result, code
	}
	result, ok := extension.GetJSON[T](&resp.UnknownTags, tag, maxResultSize)
	if !ok {
		return result, ErrUnsupported
	}
	return result, nil
}
