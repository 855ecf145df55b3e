package azure

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/policy"
	"github.com/Azure/azure-sdk-for-go/sdk/azidentity"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/container"

	"moldau.dev/moldau/internal/objstore"
	"moldau.dev/moldau/internal/objstore/httpstore"
)

// Open returns the store at an Azure location. It does not use the network.
func Open(l objstore.Location) (objstore.Store, error) {
	if l.ConnectionString+l.AccountKey+l.SASToken == "" {
		l.ConnectionString = os.Getenv("AZURE_STORAGE_CONNECTION_STRING")
		l.AccountKey = cmp.Or(os.Getenv("AZURE_STORAGE_KEY"), os.Getenv("AZURE_STORAGE_ACCOUNT_KEY"))
		l.SASToken = os.Getenv("AZURE_STORAGE_SAS_TOKEN")
	}
	if l.ConnectionString != "" {
		if err := applyConnectionString(&l); err != nil {
			return nil, err
		}
	}
	l.Account = cmp.Or(l.Account, os.Getenv("AZURE_STORAGE_ACCOUNT"))
	endpoint, err := objstore.ParseEndpoint(cmp.Or(l.Endpoint, os.Getenv("AZURE_STORAGE_SERVICE_ENDPOINT"),
		"https://"+l.Account+".blob.core.windows.net"))
	if err != nil {
		return nil, fmt.Errorf("invalid AZURE_STORAGE_SERVICE_ENDPOINT or BlobEndpoint: %w", err)
	}
	transport, err := httpstore.NewTransport(l)
	if err != nil {
		return nil, err
	}
	s := &service{container: l.Bucket}
	if err := s.connect(l, endpoint.JoinPath(l.Bucket).String(), &http.Client{Transport: transport}); err != nil {
		return nil, err
	}
	return httpstore.New(l, s), nil
}

// applyConnectionString sets the account, the endpoint and the credentials of l from its connection string. Unlike the
// parser of the SDK, it reveals the account, so that objects cannot go to another account than the URL names.
func applyConnectionString(l *objstore.Location) error {
	fields := map[string]string{}
	for field := range strings.SplitSeq(l.ConnectionString, ";") {
		name, value, _ := strings.Cut(strings.TrimSpace(field), "=")
		fields[strings.ToLower(name)] = value
	}
	l.AccountKey, l.SASToken = fields["accountkey"], fields["sharedaccesssignature"]
	account, endpoint := fields["accountname"], fields["blobendpoint"]
	if l.AccountKey+l.SASToken == "" || account+endpoint == "" {
		return errors.New("the connection string needs AccountName or BlobEndpoint, and AccountKey or " +
			"SharedAccessSignature; copy it from the storage account")
	}
	if u, err := url.Parse(endpoint); err == nil && account == "" && strings.Contains(u.Host, ".blob.core.") {
		account, _, _ = strings.Cut(u.Host, ".")
	}
	if account != "" && l.Account != "" && account != l.Account {
		return fmt.Errorf("the connection string is not for the storage account %s; correct one of them", l.Account)
	}
	l.Account = cmp.Or(l.Account, account)
	l.Endpoint = cmp.Or(l.Endpoint, endpoint, fmt.Sprintf("%s://%s.blob.%s",
		cmp.Or(fields["defaultendpointsprotocol"], "https"), account,
		cmp.Or(fields["endpointsuffix"], "core.windows.net")))
	return nil
}

// connect creates the client, with the first kind of credentials that l has.
func (s *service) connect(l objstore.Location, address string, client *http.Client) (err error) {
	options := &container.ClientOptions{ClientOptions: azcore.ClientOptions{
		Transport: client,
		Retry:     policy.RetryOptions{MaxRetries: httpstore.MaxAttempts - 1, RetryDelay: 100 * time.Millisecond},
	}}
	switch {
	case l.AccountKey != "":
		key, err := container.NewSharedKeyCredential(l.Account, l.AccountKey)
		if err != nil {
			return errors.New("the account key is not in Base64; copy it from the storage account")
		}
		s.credential = accountKey
		s.client, err = container.NewClientWithSharedKeyCredential(address, key, options)
		return err
	case l.SASToken != "":
		token, err := url.ParseQuery(strings.TrimPrefix(l.SASToken, "?"))
		if err != nil || !token.Has("sig") {
			return errors.New("the SAS token is malformed; it must have the form sv=...&sig=SIGNATURE")
		}
		s.credential = sasToken
		s.client, err = container.NewClientWithNoCredential(address+"?"+token.Encode(), options)
		return err
	default:
		chain, err := azidentity.NewDefaultAzureCredential(nil)
		if err != nil {
			return fmt.Errorf("set up the Azure identity: %w", err)
		}
		s.credential = identity
		s.client, err = container.NewClient(address, explainedIdentity{chain}, options)
		return err
	}
}

// explainedIdentity adds a hint to the errors of a source of tokens.
type explainedIdentity struct{ azcore.TokenCredential }

func (e explainedIdentity) GetToken(ctx context.Context, o policy.TokenRequestOptions) (azcore.AccessToken, error) {
	token, err := e.TokenCredential.GetToken(ctx, o)
	if err != nil {
		return token, &httpstore.Error{
			Message: "no credentials: " + strings.Join(strings.Fields(err.Error()), " "),
			Hint: "set AZURE_STORAGE_KEY or AZURE_STORAGE_SAS_TOKEN, or give this machine or pod a managed or " +
				"workload identity",
		}
	}
	return token, nil
}
