package layout

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/objstore"
)

func TestOpen(t *testing.T) {
	const (
		inDirectory = "storage.backend.class=FileSystemStorage storage.root=/tier "
		inBucket    = "storage.backend.class=S3Storage storage.s3.bucket.name=b "
	)
	for _, c := range []struct {
		url, class, plugin string
		// want is a part of the error, or the type of the layout and the URL of the store.
		want string
	}{
		{"/tier", "", "", "layout.files in file:///tier"},
		{"", filesClass, "dir=/tier delete.enable=true", "layout.files in file:///tier"},
		{"/tier", filesClass, "dir=/tier/", "layout.files in file:///tier"},
		{"s3://b/p", "", "", "layout.aiven in s3:/b/p"},
		{"s3://b/p", aivenClass, inBucket, "layout.aiven in s3:/b/p"},
		{"", aivenClass, inBucket + "key.prefix=p/", "layout.aiven in s3:/b/p"},
		{"", aivenClass, inDirectory, "layout.aiven in file:///tier"},
		{"/tier", aivenClass, inDirectory, "layout.aiven in file:///tier"},
		{"s3://b/p", "", "chunk.size=1", "layout.aiven in s3:/b/p"},
		{"s3://b/p", "", compression + "chunk.size=134217728", "layout.aiven in s3:/b/p"},

		{"", "", "", "no store is configured"},
		{"", "com.example.Manager", "", "cannot load Java classes"},
		{"", filesClass, "", "rsm.config.dir is not set"},
		{"s3://b", filesClass, "", "remove one of the two"},
		{"/tier", aivenClass, "", "remove one of the two"},
		{"/tier", filesClass, "dir=/other", "remove one of the two"},
		{"s3://other", aivenClass, inBucket, "remove one of them"},
		{"/tier", "", "delete.enable=false", "always deletes"},
		{"/tier", "", encryption, "needs Aiven's layout"},
		{"s3://b", "", "segment.format=iceberg", "only the format kafka"},
		{"s3://b", "", "upload.rate.limit.bytes.per.second=2000000", "copy.max.bytes.per.second"},
		{"s3://b", "", "encryption.enabled=yes", "true or false"},
		{"s3://b", "", compression + "chunk.size=100", "from 4096"},
		{"s3://b", "", compression + "chunk.size=134217729", "from 4096"},
		{"s3://b", "", "chunk.size=0", "from 4096"},
		{"s3://b", "", "chunk.size=2147483648", "from 4096"},
		{"s3://b", "", encryption + "encryption.key.pair.id=b", "set it to an ID from"},
		{"s3://b", "", encryption + "encryption.key.pairs=a,b", "b.private.key.file is not set"},
		{"s3://b", "", encryption + "encryption.key.pairs.a.public.key.file=doc.go", "no usable RSA key"},
		{"s3://b", "", encryption + "encryption.key.pairs.a.public.key.file=testdata/a.private.pem", "no usable RSA"},
		{"s3://b", "", encryption + "encryption.key.pairs.a.public.key.file=testdata/b.public.pem", "belong together"},
	} {
		settings := config.StoreSettings{
			URL: c.url, ManagerClass: c.class, ManagerConfig: properties(c.plugin), Timeout: time.Minute,
		}
		l, store, err := Open(settings, vfs.Default, func(l objstore.Location) (objstore.Store, error) {
			return objstore.NewDir(vfs.Default, l.String()), nil // Only its name is used.
		})
		if got := fmt.Sprintf("%T in %v, error %v", l, store, err); !strings.Contains(got, c.want) {
			t.Errorf("%q, %q, %q: got %s, want %s", c.url, c.class, c.plugin, got, c.want)
		}
	}
}
