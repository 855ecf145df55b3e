package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"golang.org/x/sync/singleflight"

	"moldau.dev/moldau/internal/base/propfile"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/objstore"
	"moldau.dev/moldau/internal/objstore/httpstore"
)

const (
	// rereadInterval is the time after which credentials without an expiry are loaded again, so that files can be
	// rotated. It is also the time between attempts to renew credentials that are still valid.
	rereadInterval = 10 * time.Second
	// metadataTimeout limits a request to the metadata service of an instance or container. Outside a cloud, nothing
	// responds to it.
	metadataTimeout = 2 * time.Second
	// loadTimeout limits one attempt to load credentials.
	loadTimeout = 20 * time.Second
)

// keyring loads credentials and renews them in the background.
//
// It replaces the chain of the SDK, which has three problems. It continues with another identity, or anonymously, when
// a source fails. It drops the error of that source. It holds a lock during renewal, regardless of any context.
type keyring struct {
	location objstore.Location
	client   *http.Client
	// signing passes the value of current to the SDK.
	signing *credentials.Credentials
	current atomic.Pointer[lease]
	loading singleflight.Group
}

// lease is one result of loading credentials.
type lease struct {
	credentials.Value
	from    string
	renewAt time.Time
}

func (l *lease) isValid() bool {
	return l != nil && (l.Expiration.IsZero() || time.Now().Before(l.Expiration))
}

func newKeyring(l objstore.Location, transport http.RoundTripper) *keyring {
	k := &keyring{location: l, client: &http.Client{Transport: transport}}
	k.signing = credentials.New(currentKeys{k})
	return k
}

// currentKeys implements credentials.Provider without blocking.
type currentKeys struct{ *keyring }

func (c currentKeys) IsExpired() bool                      { return false }
func (c currentKeys) Retrieve() (credentials.Value, error) { return c.current.Load().Value, nil }

func (c currentKeys) RetrieveWithCredContext(*credentials.CredContext) (credentials.Value, error) {
	return c.Retrieve()
}

// source returns the origin of the current credentials. It requires a successful call of ensure.
func (k *keyring) source() string { return k.current.Load().from }

// ensure returns nil if there are valid credentials. It waits only if there are none.
func (k *keyring) ensure(ctx context.Context) error {
	old := k.current.Load()
	if old.isValid() && time.Now().Before(old.renewAt) {
		return nil
	}
	result := k.loading.DoChan("", func() (any, error) { return nil, k.renew(context.WithoutCancel(ctx)) })
	if old.isValid() {
		return nil
	}
	select {
	case r := <-result:
		return r.Err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (k *keyring) renew(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, loadTimeout)
	defer cancel()
	value, from, err := k.load(ctx)
	if err == nil && (value.AccessKeyID == "" || value.SecretAccessKey == "") {
		err = errors.New("the access key ID or the secret access key is missing")
	}
	if err != nil {
		if old := k.current.Load(); old != nil {
			k.current.Store(&lease{old.Value, old.from, time.Now().Add(rereadInterval)})
		}
		// The error is not wrapped, because a missing file must not look like a missing object.
		return &httpstore.Error{
			Message: fmt.Sprintf("no credentials from the %s: %v", from, err),
			Hint: "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, set AWS_PROFILE, or give this instance or pod " +
				"an IAM role",
		}
	}
	value.SignerType = credentials.SignatureV4
	k.current.Store(&lease{value, from, time.Now().Add(max(rereadInterval, time.Until(value.Expiration)/2))})
	k.signing.Expire()
	return nil
}

// load returns the credentials of the first source that is configured, and the name of that source.
func (k *keyring) load(ctx context.Context) (value credentials.Value, from string, err error) {
	l := k.location
	if l.AccessKeyID != "" {
		value = credentials.Value{
			AccessKeyID: l.AccessKeyID, SecretAccessKey: l.SecretAccessKey, SessionToken: l.SessionToken,
		}
		return value, "aws.* settings", nil
	}
	if l.CredentialsFile != "" {
		value, err = readCredentialsFile(l.CredentialsFile)
		return value, "file " + l.CredentialsFile, err
	}
	source, role := l.CredentialSource, roleSource()
	request := &credentials.CredContext{Client: k.client, Context: ctx}
	if source == objstore.FromEnvironment || source == "" && os.Getenv("AWS_ACCESS_KEY_ID") != "" {
		value, err = new(credentials.EnvAWS).RetrieveWithCredContext(request)
		return value, string(objstore.FromEnvironment), err
	}
	if source == objstore.FromProfile || source == "" && role != objstore.FromWebIdentity {
		value, err = new(credentials.FileAWSCredentials).RetrieveWithCredContext(request)
		if value.AccessKeyID != "" || source != "" || os.Getenv("AWS_PROFILE") != "" {
			return value, string(objstore.FromProfile), err
		}
	}
	if source != "" && source != role {
		return value, string(source), fmt.Errorf("the environment variables select the %s instead", role)
	}
	value, err = assumeRole(request, role, l.Region)
	return value, string(role), err
}

// roleSource returns the source that credentials.IAM chooses in this environment.
func roleSource() objstore.CredentialSource {
	switch {
	case os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE") != "":
		return objstore.FromWebIdentity
	case os.Getenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI")+os.Getenv("AWS_CONTAINER_CREDENTIALS_FULL_URI") != "":
		return objstore.FromContainer
	default:
		return objstore.FromInstance
	}
}

func assumeRole(
	request *credentials.CredContext, source objstore.CredentialSource, region string,
) (credentials.Value, error) {
	iam := credentials.IAM{Region: region}
	if source == objstore.FromWebIdentity {
		iam.Endpoint = cmp.Or(os.Getenv("AWS_ENDPOINT_URL_STS"), os.Getenv("AWS_ENDPOINT_URL"))
		return iam.RetrieveWithCredContext(request)
	}
	if source == objstore.FromInstance {
		if strings.EqualFold(os.Getenv("AWS_EC2_METADATA_DISABLED"), "true") {
			return credentials.Value{}, errors.New("AWS_EC2_METADATA_DISABLED is set")
		}
		iam.Endpoint = strings.TrimRight(os.Getenv("AWS_EC2_METADATA_SERVICE_ENDPOINT"), "/")
	}
	// Metadata services are link-local, so these requests must not use a proxy.
	iam.Client = &http.Client{Timeout: metadataTimeout, Transport: &http.Transport{DisableKeepAlives: true}}
	return iam.RetrieveWithCredContext(request)
}

// readCredentialsFile reads the file that the setting aws.credentials.file of Aiven's plug-in names.
func readCredentialsFile(name string) (credentials.Value, error) {
	data, err := vfs.ReadFile(vfs.Default, name)
	if err != nil {
		return credentials.Value{}, err
	}
	properties, err := propfile.ParseMap(data)
	if err != nil {
		return credentials.Value{}, errors.New("it is not a valid properties file") // The cause may quote a secret.
	}
	get := func(key string) string {
		return strings.TrimSpace(cmp.Or(properties["rsm.config.storage."+key], properties[key]))
	}
	return credentials.Value{
		AccessKeyID: get("aws.access.key.id"), SecretAccessKey: get("aws.secret.access.key"),
		SessionToken: get("aws.session.token"),
	}, nil
}
