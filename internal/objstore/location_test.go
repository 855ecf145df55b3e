package objstore

import (
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

var validURLs = map[string]Location{
	"tier":             {Scheme: File, Dir: "tier"},
	"file:///mnt/tier": {Scheme: File, Dir: "/mnt/tier"},
	"s3://b":           {Scheme: S3, Bucket: "b"},
	"s3://b/p/q/":      {Scheme: S3, Bucket: "b", Prefix: "p/q/"},
	"azure://a/c/p":    {Scheme: Azure, Account: "a", Bucket: "c", Prefix: "p/"},
	"s3://b/p?endpoint=http://h:1/&region=r&path-style=true&storage-class=standard_ia&part-size=6000000&ca-file=/c": {
		Scheme: S3, Bucket: "b", Prefix: "p/", Endpoint: "http://h:1", Region: "r", PathStyle: new(true),
		StorageClass: "STANDARD_IA", PartSize: 6_000_000, CAFile: "/c",
	},
}

func TestParseURL(t *testing.T) {
	for text, want := range validURLs {
		got, err := ParseURL(text)
		if diff := cmp.Diff(want, got); err != nil || diff != "" {
			t.Errorf("%s: %v\n%s", text, err, diff)
		}
	}
}

func TestParseURLErrorsHaveHintsAndNoSecrets(t *testing.T) {
	for text, want := range map[string]string{
		"":                                    "use s3://",
		"s3:/b":                               "use s3://",
		"ftp://h":                             `scheme "ftp"`,
		"gs://b":                              "Google Cloud Storage",
		"https://h/b":                         "?endpoint=",
		"file://mnt/tier":                     "three slashes",
		"s3:///p":                             "bucket or container is missing",
		"azure://a":                           "bucket or container is missing",
		"s3://host:9000/b":                    "as the endpoint",
		"s3://b/p/../q":                       "the prefix must not",
		"s3://b?regoin=r":                     "path-style, region",
		"s3://b?region=r&region=s":            "more than once",
		"s3://b?part-size=1":                  "between 5242880",
		"s3://b?storage-class=glacier":        "GLACIER_IR",
		"s3://b?endpoint=h:1":                 "an endpoint must be",
		"s3://b?endpoint=http://id:hunter2@h": "without credentials",
		"s3://id:hunter2@b":                   "contains credentials",
		"s3://id:hunter2/x@b":                 "without credentials",
		"s3://id:1/hunter2@b":                 "contains credentials",
		"azure://a/c?se=1&sig=hunter2":        "contains credentials",
	} {
		_, err := ParseURL(text)
		if got := fmt.Sprint(err); !strings.Contains(got, want) || strings.Contains(got, "hunter2") {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}

func FuzzParseURL(f *testing.F) {
	for text := range validURLs {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if l, err := ParseURL(text); err == nil && (l.Dir+l.Bucket == "" || CheckKey(l.Prefix+"key") != nil) {
			t.Errorf("accepted %#v", l)
		}
	})
}

// settings parses lines of the form KEY=VALUE that are separated by spaces.
func settings(text string) map[string]string {
	config := map[string]string{}
	for field := range strings.FieldsSeq(text) {
		key, value, _ := strings.Cut(field, "=")
		config[key] = value
	}
	return config
}

func TestFromAiven(t *testing.T) {
	const class = "storage.backend.class=io.aiven.kafka.tieredstorage.storage."
	for text, want := range map[string]Location{
		class + "filesystem.FileSystemStorage storage.root=/t key.prefix=p chunk.size=1": {
			Scheme: File, Dir: "/t", Prefix: "p",
		},
		class + "s3.S3Storage storage.s3.bucket.name=b storage.aws.certificate.check.enabled=false " +
			"storage.aws.access.key.id=i storage.aws.secret.access.key=s storage.s3.api.call.timeout=1": {
			Scheme: S3, Bucket: "b", SkipTLSVerify: true, AccessKeyID: "i", SecretAccessKey: "s",
		},
		class + "azure.AzureBlobStorage storage.azure.container.name=c storage.azure.connection.string=a=b": {
			Scheme: Azure, Bucket: "c", ConnectionString: "a=b",
		},
	} {
		got, err := FromAiven(settings(text))
		if diff := cmp.Diff(want, got); err != nil || diff != "" {
			t.Errorf("%s: %v\n%s", text, err, diff)
		}
	}
	for _, text := range []string{"", class + "gcs.GcsStorage", class + "s3.S3Storage"} {
		if _, err := FromAiven(settings(text)); err == nil {
			t.Errorf("%q was accepted", text)
		}
	}
}

func TestApplyAivenRejectsWhatItCannotHonor(t *testing.T) {
	for text, want := range map[string]string{
		"storage.s3.bucket.name=b key.prefix=p/ storage.s3.region=r": "<nil>",
		"storage.s3.bucket.name=other":                               "the store URL has",
		"key.prefix=p":                                               "the store URL has",
		"key.prefix.mask=true":                                       "cannot be hidden",
		"storage.backend.class=AzureBlobStorage":                     "does not match",
		"storage.proxy.host=h":                                       "not supported",
		"storage.azure.account.key=hunter2":                          "not supported",
		"storage.aws.secret.access.key=hunter2":                      "need both",
		"storage.aws.credentials.provider.class=com.example.Vault":   "cannot be loaded",
		"storage.aws.certificate.check.enabled=no":                   "neither true nor false",
	} {
		l := Location{Scheme: S3, Bucket: "b", Prefix: "p/"}
		got := fmt.Sprint(l.ApplyAiven(settings(text)))
		if !strings.Contains(got, want) || strings.Contains(got, "hunter2") {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}
