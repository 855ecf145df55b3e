//go:build e2e

package platform

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/test/harness/dataserver"
	"moldau.dev/moldau/test/harness/storeserver"
)

// store is the bucket for the cluster's store and for the S3 sink.
type store struct {
	bucket
	// urlOf returns the store URL of a cluster.
	urlOf func(cluster string) string
	// endpoint is the store.url of the S3 sink.
	endpoint string
	// environment and settings give the nodes access.
	environment, settings []string
}

type bucket interface {
	// read returns the object with the given URL.
	read(ctx context.Context, url string) ([]byte, error)
	// list returns the URL and the version of each object in a directory and below it.
	list(ctx context.Context, directory string) (map[string]string, error)
	// Interrupt makes all requests of the platform fail until resume is called.
	Interrupt() (resume func())
}

// startStore returns the kind of store that the flag -s3 selects.
func startStore(t *testing.T) *store {
	if *usesS3 {
		return startS3Store(t)
	}
	return newDirectoryStore(t)
}

func (s *store) readParquet(ctx context.Context, url string) ([]record, error) {
	data, err := s.read(ctx, url)
	if err != nil {
		return nil, err
	}
	return decodeParquet(data)
}

// s3Bucket is in MinIO. The platform reaches it through the proxy, and the test directly.
type s3Bucket struct {
	*dataserver.Proxy
	client *minio.Client
}

const s3Root = "s3://" + storeserver.Bucket + "/"

func startS3Store(t *testing.T) *store {
	server := storeserver.StartMinIO(t)
	address := strings.TrimPrefix(server.Endpoint, "http://")
	b := s3Bucket{dataserver.StartProxy(t, address), must.Get(minio.New(address,
		&minio.Options{Creds: credentials.NewStaticV4(storeserver.User, storeserver.Secret, "")}))(t)}
	server.Endpoint = "http://" + b.Addr
	return &store{bucket: b, urlOf: server.URL, endpoint: server.Endpoint, environment: server.Env}
}

func (b s3Bucket) read(ctx context.Context, url string) ([]byte, error) {
	key := strings.TrimPrefix(url, s3Root)
	object, err := b.client.GetObject(ctx, storeserver.Bucket, key, minio.GetObjectOptions{})
	if err != nil {
		return nil, err
	}
	defer object.Close()
	return io.ReadAll(object)
}

func (b s3Bucket) list(ctx context.Context, directory string) (map[string]string, error) {
	versions := map[string]string{}
	options := minio.ListObjectsOptions{Prefix: directory + "/", Recursive: true}
	for object := range b.client.ListObjectsIter(ctx, storeserver.Bucket, options) {
		if object.Err != nil {
			return nil, object.Err
		}
		versions[s3Root+object.Key] = object.ETag
	}
	return versions, nil
}

// directoryBucket is a symbolic link to a directory.
type directoryBucket struct {
	t            *testing.T
	link, target string
}

func newDirectoryStore(t *testing.T) *store {
	root := dataserver.Dir(t) // Unlike t.TempDir, its name needs no escaping in a URL.
	b := directoryBucket{t, filepath.Join(root, storeserver.Bucket), filepath.Join(root, "objects")}
	must.OK(t, os.Mkdir(b.target, 0o750))
	b.pointTo(b.target)
	return &store{
		bucket: b, urlOf: func(cluster string) string { return "file://" + b.link + "/" + cluster },
		endpoint: "file://" + root, settings: []string{"moldau.connect.allowed.paths=" + root},
	}
}

func (directoryBucket) read(_ context.Context, url string) ([]byte, error) {
	return os.ReadFile(strings.TrimPrefix(url, "file://"))
}

func (b directoryBucket) list(_ context.Context, directory string) (map[string]string, error) {
	versions := map[string]string{}
	root := filepath.Join(b.target, directory)
	return versions, filepath.Walk(root, func(path string, f fs.FileInfo, err error) error {
		if err == nil && !f.IsDir() {
			versions["file://"+path] = f.ModTime().String()
		}
		return err
	})
}

// Interrupt turns the link into a loop. Unlike a missing directory, that does not look like an empty store.
func (b directoryBucket) Interrupt() (resume func()) {
	b.pointTo(b.link)
	return func() { b.pointTo(b.target) }
}

func (b directoryBucket) pointTo(target string) {
	must.OK(b.t, errors.Join(os.Symlink(target, b.link+".next"), os.Rename(b.link+".next", b.link)))
}
