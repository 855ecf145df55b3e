package cloud_test

import (
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/testport"
	"moldau.dev/moldau/internal/objstore"
	"moldau.dev/moldau/internal/objstore/cloud"
)

// The servers in this file only inject faults and issue credentials. Package test/e2e/stores uses real stores.

const secret = "hunter22"

// isolate hides the cloud settings and files of this machine, and sets the given variables of the form NAME=VALUE.
func isolate(t *testing.T, variables ...string) {
	t.Helper()
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AWS_") ||
			strings.HasPrefix(name, "AZURE_") {
			t.Setenv(name, "")
		}
	}
	t.Setenv("HOME", t.TempDir())
	t.Setenv("AWS_REGION", "us-east-1")
	for _, variable := range variables {
		name, value, _ := strings.Cut(variable, "=")
		t.Setenv(name, value)
	}
}

func serve(t *testing.T, handler http.HandlerFunc) string {
	t.Helper()
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return server.URL
}

func writeFile(t *testing.T, content string) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return name
}

// read opens a store with a URL and the settings of Aiven's plug-in, and returns the error of a ranged read.
func read(ctx context.Context, url string, settings map[string]string) error {
	l, err := objstore.ParseURL(url)
	if err := errors.Join(err, l.ApplyAiven(settings)); err != nil {
		return err
	}
	s, err := cloud.Open(l)
	if err != nil {
		return err
	}
	r, err := s.Open(ctx, "key", 1, 1)
	if err != nil {
		return err
	}
	return r.Close()
}

func wantError(t *testing.T, err error, want string) {
	t.Helper()
	text := fmt.Sprint(err)
	if !strings.Contains(text, want) || strings.Contains(text, secret) || errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %q, want %q without the secret and without fs.ErrNotExist", text, want)
	}
}

func TestErrorsOfEndpointsHaveHints(t *testing.T) {
	isolate(t, "AWS_ACCESS_KEY_ID=id", "AWS_SECRET_ACCESS_KEY="+secret, "AZURE_STORAGE_SAS_TOKEN=sig="+secret)
	closed := testport.Address(t)
	ignoreRange := func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
		fmt.Fprint(w, "the whole object")
	}
	secure := httptest.NewUnstartedServer(http.HandlerFunc(ignoreRange))
	secure.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	secure.StartTLS()
	t.Cleanup(secure.Close)
	ca := writeFile(t, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: secure.Certificate().Raw})))
	notFound := serve(t, http.NotFound)

	for endpoint, want := range map[string]string{
		"http://" + closed:                    "this machine can reach it",
		secure.URL:                            "the parameter ca-file",
		secure.URL + "&ca-file=" + ca:         "supports range requests",
		notFound:                              "check the endpoint",
		"https" + notFound[len("http"):]:      "must begin with http://",
		secure.URL + "&ca-file=" + os.DevNull: "no certificate",
	} {
		for _, url := range []string{"s3://bucket", "azure://account/bucket"} {
			t.Run(want, func(t *testing.T) {
				err := read(t.Context(), url+"?endpoint="+endpoint, nil)
				wantError(t, err, want)
				wantError(t, err, url)
			})
		}
	}
	skewed := serve(t, func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "<Error><Code>RequestTimeTooSkewed</Code></Error>", http.StatusForbidden)
	})
	wantError(t, read(t.Context(), "s3://bucket?endpoint="+skewed, nil), "synchronize the clock")
}

// issueCredentials acts as STS and as the metadata services. The access key ID names the source.
func issueCredentials(w http.ResponseWriter, r *http.Request) {
	expiry := time.Now().Add(time.Hour).UTC().Format(time.RFC3339)
	switch {
	case r.FormValue("WebIdentityToken") == "token":
		fmt.Fprintf(w, `<AssumeRoleWithWebIdentityResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/">
			<AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>web</AccessKeyId><Expiration>%s</Expiration>
			<SecretAccessKey>%s</SecretAccessKey></Credentials></AssumeRoleWithWebIdentityResult>
			</AssumeRoleWithWebIdentityResponse>`, expiry, secret)
	case r.Header.Get("Authorization") == "token", strings.HasSuffix(r.URL.Path, "/instance"):
		fmt.Fprintf(w, `{"Code": "Success", "AccessKeyId": %q, "SecretAccessKey": %q, "Expiration": %q}`,
			filepath.Base(r.URL.Path), secret, expiry)
	default:
		fmt.Fprint(w, "instance") // This is the session token, and the name of the instance's role.
	}
}

func TestS3UsesFirstConfiguredCredentialSource(t *testing.T) {
	issuer, token := serve(t, issueCredentials), writeFile(t, "token")
	url := "s3://bucket?endpoint=" + serve(t, func(w http.ResponseWriter, r *http.Request) {
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprintf(w, "<Error><Message>%s</Message></Error>", r.Header.Get("Authorization"))
	})
	isolate(t, "AWS_EC2_METADATA_DISABLED=true")
	wantError(t, read(t.Context(), url, nil), "set AWS_ACCESS_KEY_ID")

	// Each source takes precedence over those before it, which remain configured.
	var variables []string
	for _, c := range []struct {
		want      string
		variables []string
	}{
		{"instance", []string{"AWS_EC2_METADATA_SERVICE_ENDPOINT=" + issuer}},
		{"pod", []string{
			"AWS_CONTAINER_CREDENTIALS_FULL_URI=" + issuer + "/pod", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=" + token,
		}},
		{"profile", []string{"AWS_SHARED_CREDENTIALS_FILE=" +
			writeFile(t, "[default]\naws_access_key_id=profile\naws_secret_access_key="+secret)}},
		{
			"web", []string{
				"AWS_WEB_IDENTITY_TOKEN_FILE=" + token, "AWS_ROLE_ARN=role", "AWS_ENDPOINT_URL_STS=" + issuer,
			},
		},
		{"variable", []string{"AWS_ACCESS_KEY_ID=variable", "AWS_SECRET_ACCESS_KEY=" + secret}},
	} {
		variables = append(variables, c.variables...)
		isolate(t, variables...)
		wantError(t, read(t.Context(), url, nil), "Credential="+c.want+"/")
	}
	file := writeFile(t, "rsm.config.storage.aws.access.key.id=file\naws.secret.access.key="+secret)
	for _, c := range []struct{ key, value, want string }{
		{"provider.class", "ProfileCredentialsProvider", "Credential=profile/"},
		{"provider.class", "InstanceProfileCredentialsProvider", "select the web identity instead"},
		{"file", file, "Credential=file/"},
		{"file", file + ".missing", "no credentials from the file"},
	} {
		wantError(t, read(t.Context(), url, map[string]string{"storage.aws.credentials." + c.key: c.value}), c.want)
	}
}

func TestAzureRejectsUnusableCredentials(t *testing.T) {
	for variable, want := range map[string]string{
		"AZURE_STORAGE_CONNECTION_STRING=AccountName=other;AccountKey=" + secret: "not for the storage account",
		"AZURE_STORAGE_CONNECTION_STRING=" + secret:                              "needs AccountName",
		"AZURE_STORAGE_KEY=!" + secret:                                           "not in Base64",
		"AZURE_STORAGE_SAS_TOKEN=" + secret:                                      "SAS token is malformed",
		"AZURE_TOKEN_CREDENTIALS=EnvironmentCredential":                          "set AZURE_STORAGE_KEY",
	} {
		isolate(t, variable)
		wantError(t, read(t.Context(), "azure://account/bucket?endpoint=https://127.0.0.1:1", nil), want)
	}
}
