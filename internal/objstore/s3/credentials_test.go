package s3

import (
	"context"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/objstore"
)

func TestKeyringFollowsRotatedFileAndKeepsKeysWhileItIsBroken(t *testing.T) {
	name := filepath.Join(t.TempDir(), "keys")
	bubble.Test(t, func(t *testing.T) {
		k := newKeyring(objstore.Location{CredentialsFile: name}, nil)
		for _, c := range []struct{ id, want string }{{"first", "first"}, {"", "first"}, {"second", "second"}} {
			if err := os.WriteFile(name, []byte("aws.secret.access.key=s\naws.access.key.id="+c.id),
				0o600); err != nil {
				t.Fatal(err)
			}
			time.Sleep(rereadInterval)
			if err := k.ensure(t.Context()); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			if got, err := k.signing.GetWithContext(nil); got.AccessKeyID != c.want {
				t.Errorf("the key is %q, %v, want %q", got.AccessKeyID, err, c.want)
			}
		}
	})
}

type hangingTransport struct{}

func (hangingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	<-r.Context().Done()
	return nil, r.Context().Err()
}

func TestKeyringDoesNotBlockCallerBeyondItsContext(t *testing.T) {
	t.Setenv("AWS_WEB_IDENTITY_TOKEN_FILE", os.DevNull)
	bubble.Test(t, func(t *testing.T) {
		k, start := newKeyring(objstore.Location{CredentialSource: objstore.FromWebIdentity}, hangingTransport{}),
			time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := k.ensure(ctx); !errors.Is(err, context.DeadlineExceeded) || time.Since(start) != time.Second {
			t.Errorf("got %v after %v", err, time.Since(start))
		}
		if err := k.ensure(t.Context()); err == nil || time.Since(start) != loadTimeout {
			t.Errorf("got %v after %v", err, time.Since(start))
		}
	})
}
