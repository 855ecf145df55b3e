package storeserver

import (
	"encoding/base64"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/container"
	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/testport"
)

const (
	// Bucket is the name of the bucket or container that each server has.
	Bucket = "tier"
	// User is the access key ID of MinIO, and the storage account of Azurite.
	User = "moldau"
)

// Secret is the secret access key of MinIO, and the account key of Azurite.
var Secret = base64.StdEncoding.EncodeToString([]byte("the secret of the tests."))

// Server is a running store with an empty bucket. It stops when the test ends.
type Server struct {
	// Endpoint is the HTTP URL of the service.
	Endpoint string
	// Env holds the credentials as environment variables, in the form NAME=VALUE.
	Env []string

	root string // root is the store URL of the bucket, without parameters.
}

// URL returns the store URL of a prefix of the bucket.
func (s *Server) URL(prefix string) string { return s.root + "/" + prefix + "?endpoint=" + s.Endpoint }

// Setenv sets the variables in Env for the rest of the test.
func (s *Server) Setenv(t testing.TB) {
	t.Helper()
	for _, variable := range s.Env {
		name, value, _ := strings.Cut(variable, "=")
		t.Setenv(name, value)
	}
}

// StartMinIO starts an S3 server in the region us-east-1.
func StartMinIO(t testing.TB) *Server {
	t.Helper()
	address := testport.Address(t)
	s := &Server{
		Endpoint: "http://" + address, root: "s3://" + Bucket,
		Env: []string{"AWS_ACCESS_KEY_ID=" + User, "AWS_SECRET_ACCESS_KEY=" + Secret, "AWS_REGION=us-east-1"},
	}
	env := []string{
		"MINIO_ROOT_USER=" + User, "MINIO_ROOT_PASSWORD=" + Secret, "MINIO_SITE_REGION=us-east-1",
		"MINIO_BROWSER=off", "MINIO_UPDATE=off",
	}
	start(t, s.Endpoint+"/minio/health/cluster", env, "minio", "server", "--quiet", "--address", address,
		"--certs-dir", t.TempDir(), t.TempDir())
	client, err := minio.New(address, &minio.Options{Creds: credentials.NewStaticV4(User, Secret, "")})
	if err == nil {
		err = client.MakeBucket(t.Context(), Bucket, minio.MakeBucketOptions{})
	}
	must.OK(t, err)
	return s
}

// StartAzurite starts a server for Azure Blob Storage.
func StartAzurite(t testing.TB) *Server {
	t.Helper()
	address := testport.Address(t)
	host, port, _ := net.SplitHostPort(address)
	s := &Server{
		Endpoint: "http://" + address + "/" + User, root: "azure://" + User + "/" + Bucket,
		Env: []string{"AZURE_STORAGE_KEY=" + Secret},
	}
	start(t, s.Endpoint, []string{"AZURITE_ACCOUNTS=" + User + ":" + Secret}, "azurite-blob", "--silent",
		"--blobHost", host, "--blobPort", port, "--location", t.TempDir(), "--skipApiVersionCheck",
		"--disableTelemetry")
	key, err := container.NewSharedKeyCredential(User, Secret)
	must.OK(t, err)
	client, err := container.NewClientWithSharedKeyCredential(s.Endpoint+"/"+Bucket, key, nil)
	if err == nil {
		_, err = client.Create(t.Context(), nil)
	}
	must.OK(t, err)
	return s
}

// start runs a server, and waits until it responds to readyURL with a status below 500.
func start(t testing.TB, readyURL string, env []string, command string, args ...string) {
	t.Helper()
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	must.OK(t, err)
	defer func() { _ = log.Close() }() // Only the server writes to the file.
	cmd := exec.CommandContext(t.Context(), command, args...)
	cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), env...), log, log
	if err := cmd.Start(); err != nil {
		t.Fatalf("%v; `make nightly TARGETS=store-test` installs the servers", err)
	}
	exited := make(chan struct{})
	go func() {
		defer close(exited)
		_ = cmd.Wait() // The end of the test kills the server.
	}()
	t.Cleanup(func() { <-exited })
	for deadline := time.After(time.Minute); !responds(t, readyURL); {
		select {
		case <-time.After(50 * time.Millisecond):
			continue
		case <-exited:
		case <-deadline:
		}
		output, _ := os.ReadFile(log.Name())
		t.Fatalf("%s did not start:\n%s", command, output)
	}
}

func responds(t testing.TB, url string) bool {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	must.OK(t, err)
	response, err := (&http.Client{Timeout: 5 * time.Second}).Do(request)
	if err != nil {
		return false
	}
	defer response.Body.Close()
	return response.StatusCode < http.StatusInternalServerError
}
