//go:build e2e

package stores

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/container"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/sas"
	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"moldau.dev/moldau/internal/objstore"
	"moldau.dev/moldau/internal/objstore/cloud"
	"moldau.dev/moldau/internal/objstore/objstoretest"
	"moldau.dev/moldau/test/harness/storeserver"
)

// largeSize needs three parts.
const largeSize = 17 << 20

// open returns a store with a new prefix. The function change, if not nil, modifies its location first.
func open(t *testing.T, server *storeserver.Server, change func(*objstore.Location)) objstore.Store {
	t.Helper()
	l, err := objstore.ParseURL(server.URL(rand.Text()))
	if err != nil {
		t.Fatal(err)
	}
	if change != nil {
		change(&l)
	}
	s, err := cloud.Open(l)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// wantErrors checks that each operation of s fails with the hint that the function hint returns for the method.
func wantErrors(t *testing.T, s objstore.Store, secret string, hint func(method string) string) {
	t.Helper()
	errs := objstoretest.Errors(t.Context(), s, "key")
	errs["List"] = objstoretest.ListError(t.Context(), s)
	errs["Create in parts"] = s.Create(t.Context(), "large", bytes.NewReader(make([]byte, largeSize)), largeSize)
	for method, err := range errs {
		text := fmt.Sprint(err)
		t.Log(text)
		if !strings.Contains(text, hint(strings.Fields(method)[0])) || !strings.Contains(text, s.String()) {
			t.Errorf("%s: got %q, want the store and the hint %q", method, text, hint(strings.Fields(method)[0]))
		}
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrExist) {
			t.Errorf("%s: %v looks like the state of an object", method, err)
		}
		if strings.Contains(text, secret) || strings.Contains(text, url.QueryEscape(secret)) {
			t.Errorf("%s: %v reveals the secret", method, err)
		}
	}
}

func always(hint string) func(string) string { return func(string) string { return hint } }

// proxy starts a proxy for a server, and returns a store that uses it and the number of connections to it. The function
// intercept sees each request before it is forwarded.
func proxy(t *testing.T, server *storeserver.Server, intercept func(*http.Request)) (objstore.Store, *atomic.Int64) {
	t.Helper()
	target, err := url.Parse(server.Endpoint)
	if err != nil {
		t.Fatal(err)
	}
	forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: target.Scheme, Host: target.Host})
	front := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		intercept(r)
		forward.ServeHTTP(w, r)
	}))
	var connections atomic.Int64
	front.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		if state == http.StateNew {
			connections.Add(1)
		}
	}
	front.Start()
	t.Cleanup(front.Close)
	return open(t, server, func(l *objstore.Location) { l.Endpoint = front.URL + target.Path }), &connections
}

// testServer runs the tests that apply to both kinds of servers.
func testServer(t *testing.T, server *storeserver.Server) {
	server.Setenv(t)
	objstoretest.Run(t, largeSize, func(t *testing.T) objstore.Store { return open(t, server, nil) })

	t.Run("MissingBucket", func(t *testing.T) {
		s := open(t, server, func(l *objstore.Location) { l.Bucket = "absent" })
		wantErrors(t, s, storeserver.Secret, always(" absent, or correct the store URL"))
	})
	t.Run("WrongSecret", func(t *testing.T) {
		wrong := base64.StdEncoding.EncodeToString([]byte("another secret"))
		s := open(t, server, func(l *objstore.Location) {
			l.AccessKeyID, l.SecretAccessKey, l.AccountKey = storeserver.User, wrong, wrong
		})
		wantErrors(t, s, wrong, always("correct or renew the"))
	})
	t.Run("DamageInTransit", func(t *testing.T) {
		s, _ := proxy(t, server, func(r *http.Request) {
			if r.Method == http.MethodPut {
				_, _ = io.Copy(io.Discard, r.Body)
				r.Body = io.NopCloser(bytes.NewReader(objstoretest.Content(1, int(r.ContentLength))))
			}
		})
		for _, size := range []int64{1000, largeSize} {
			if s.Create(t.Context(), "key", bytes.NewReader(make([]byte, size)), size) == nil {
				t.Errorf("a damaged upload of %d bytes was accepted", size)
			}
		}
	})
	t.Run("ParallelReadsKeepTheirConnections", func(t *testing.T) { testParallelReads(t, server) })
	t.Run("OffloadBackupAndRestore", func(t *testing.T) { testRestore(t, server) })
}

func testParallelReads(t *testing.T, server *storeserver.Server) {
	const readers, rounds = 64, 3
	var reads atomic.Int64
	var arrived [rounds]sync.WaitGroup
	for i := range arrived {
		arrived[i].Add(readers)
	}
	s, connections := proxy(t, server, func(r *http.Request) {
		if r.Method == http.MethodGet { // Hold each read until all of its round have a connection.
			round := &arrived[(reads.Add(1)-1)/readers%rounds]
			round.Done()
			round.Wait()
		}
	})
	objstoretest.Create(t, s, "key", make([]byte, 1<<20))
	for range rounds {
		var wg sync.WaitGroup
		for i := range int64(readers) {
			wg.Go(func() {
				r, err := s.Open(t.Context(), "key", i<<14, 1<<14)
				if err == nil {
					_, err = io.ReadFull(r, make([]byte, 1<<14))
					err = errors.Join(err, r.Close())
				}
				if err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
	}
	if connections.Load() != readers || reads.Load() != readers*rounds {
		t.Errorf("%d connections and %d requests, want %d and %d", connections.Load(), reads.Load(), readers,
			readers*rounds)
	}
}

func TestMinIO(t *testing.T) {
	server := storeserver.StartMinIO(t)
	testServer(t, server)

	t.Run("WrongRegion", func(t *testing.T) {
		s := open(t, server, func(l *objstore.Location) { l.Region = "eu-west-1" })
		wantErrors(t, s, storeserver.Secret, always("?region=us-east-1"))
	})
	t.Run("RegionIsDiscovered", func(t *testing.T) {
		t.Setenv("AWS_REGION", "")
		objstoretest.Create(t, open(t, server, nil), "key", nil)
	})
	t.Run("MissingPermissions", func(t *testing.T) {
		s, secret := openWithPolicy(t, server, `"s3:GetBucketTagging"`)
		wantErrors(t, s, secret, func(method string) string {
			action := map[string]string{
				"Create": "PutObject", "Replace": "PutObject", "Open": "GetObject", "List": "ListBucket",
				"Delete": "DeleteObject",
			}[method]
			return "allow s3:" + action
		})
	})
	t.Run("DocumentedPolicySuffices", func(t *testing.T) {
		objstoretest.Run(t, largeSize, func(t *testing.T) objstore.Store {
			s, _ := openWithPolicy(t, server,
				`"s3:ListBucket", "s3:GetObject", "s3:PutObject", "s3:DeleteObject", "s3:AbortMultipartUpload"`)
			return s
		})
	})
	t.Run("ListingHasSeveralPages", func(t *testing.T) {
		s := open(t, server, nil)
		for i := range 1001 {
			objstoretest.Create(t, s, fmt.Sprint(i), nil)
		}
		if n := len(objstoretest.Keys(t, s, "")); n != 1001 {
			t.Errorf("listed %d objects", n)
		}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var last error
		for _, last = range s.List(ctx, "") {
			cancel()
		}
		if !errors.Is(last, context.Canceled) {
			t.Errorf("a canceled listing ended with %v", last)
		}
	})
	t.Run("FailedUploadIsAborted", func(t *testing.T) {
		s := open(t, server, func(l *objstore.Location) { l.Prefix = "" })
		client, err := minio.New(strings.TrimPrefix(server.Endpoint, "http://"),
			&minio.Options{Creds: credentials.NewEnvAWS()})
		if err != nil {
			t.Fatal(err)
		}
		source := io.MultiReader(bytes.NewReader(make([]byte, largeSize-1)), iotest.ErrReader(io.ErrClosedPipe))
		if err := s.Create(t.Context(), "aborted", source, largeSize); !errors.Is(err, io.ErrClosedPipe) {
			t.Error(err)
		}
		for upload := range client.ListIncompleteUploads(t.Context(), storeserver.Bucket, "aborted", true) {
			t.Errorf("an upload is left: %+v", upload)
		}
	})
}

// openWithPolicy returns a store whose temporary credentials allow only the given actions, and their secret key.
func openWithPolicy(t *testing.T, server *storeserver.Server, actions string) (objstore.Store, string) {
	t.Helper()
	role, err := credentials.NewSTSAssumeRole(server.Endpoint, credentials.STSAssumeRoleOptions{
		AccessKey: storeserver.User, SecretKey: storeserver.Secret, Location: "us-east-1",
		Policy: `{"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": [` + actions +
			`], "Resource": ["arn:aws:s3:::tier", "arn:aws:s3:::tier/*"]}]}`,
	})
	if err != nil {
		t.Fatal(err)
	}
	keys, err := role.GetWithContext(nil)
	if err != nil {
		t.Fatal(err)
	}
	return open(t, server, func(l *objstore.Location) {
		l.AccessKeyID, l.SecretAccessKey, l.SessionToken = keys.AccessKeyID, keys.SecretAccessKey, keys.SessionToken
	}), keys.SecretAccessKey
}

func TestAzurite(t *testing.T) {
	server := storeserver.StartAzurite(t)
	testServer(t, server)

	t.Run("ConnectionString", func(t *testing.T) {
		t.Setenv("AZURE_STORAGE_KEY", "")
		t.Setenv("AZURE_STORAGE_CONNECTION_STRING",
			fmt.Sprintf("AccountName=%s;AccountKey=%s;BlobEndpoint=%s;", storeserver.User, storeserver.Secret,
				server.Endpoint))
		objstoretest.Create(t, open(t, server, func(l *objstore.Location) { l.Endpoint = "" }), "key", nil)
	})
	t.Run("MissingPermissions", func(t *testing.T) {
		s, signature := openWithSAS(t, server, sas.ContainerPermissions{Add: true})
		wantErrors(t, s, signature, func(method string) string {
			return fmt.Sprintf("the permission %q", map[string]string{
				"Create": "write", "Replace": "write", "Open": "read", "List": "list", "Delete": "delete",
			}[method])
		})
	})
	t.Run("DocumentedSASSuffices", func(t *testing.T) {
		objstoretest.Run(t, largeSize, func(t *testing.T) objstore.Store {
			s, _ := openWithSAS(t, server, sas.ContainerPermissions{Read: true, Write: true, Delete: true, List: true})
			return s
		})
	})
}

// openWithSAS returns a store whose SAS token has only the given permissions, and the signature of that token.
func openWithSAS(t *testing.T, server *storeserver.Server, p sas.ContainerPermissions) (objstore.Store, string) {
	t.Helper()
	key, err := container.NewSharedKeyCredential(storeserver.User, storeserver.Secret)
	if err != nil {
		t.Fatal(err)
	}
	token, err := sas.BlobSignatureValues{
		ContainerName: storeserver.Bucket, Permissions: p.String(), ExpiryTime: time.Now().UTC().Add(time.Hour),
	}.SignWithSharedKey(key)
	if err != nil {
		t.Fatal(err)
	}
	return open(t, server, func(l *objstore.Location) { l.SASToken = token.Encode() }), token.Signature()
}
