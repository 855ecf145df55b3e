//go:build e2e

package platform

import (
	"context"
	"io"
	"strings"
	"testing"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/test/harness/dataserver"
	"moldau.dev/moldau/test/harness/storeserver"
)

// store is the S3 server. The platform reaches it through the proxy, and the test directly.
type store struct {
	*storeserver.Server
	proxy  *dataserver.Proxy
	client *minio.Client
}

func startStore(t *testing.T) *store {
	server := storeserver.StartMinIO(t)
	address := strings.TrimPrefix(server.Endpoint, "http://")
	s := &store{Server: server, proxy: dataserver.StartProxy(t, address)}
	s.client = must.Get(minio.New(address,
		&minio.Options{Creds: credentials.NewStaticV4(storeserver.User, storeserver.Secret, "")}))
	s.Endpoint = "http://" + s.proxy.Addr
	return s
}

// clusterURL returns the store URL of the production cluster.
func (s *store) clusterURL() string { return s.URL("production") }

func (s *store) settings() []string { return []string{"moldau.store.url=" + s.clusterURL()} }

// read returns the object with the given key or s3 URL.
func (s *store) read(ctx context.Context, location string) ([]byte, error) {
	key := strings.TrimPrefix(location, "s3://"+storeserver.Bucket+"/")
	object, err := s.client.GetObject(ctx, storeserver.Bucket, key, minio.GetObjectOptions{})
	if err != nil {
		return nil, err
	}
	defer object.Close()
	return io.ReadAll(object)
}

// readParquet is like read, but returns the rows of a Parquet file.
func (s *store) readParquet(ctx context.Context, location string) ([]record, error) {
	data, err := s.read(ctx, location)
	if err != nil {
		return nil, err
	}
	return decodeParquet(data)
}
