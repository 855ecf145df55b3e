package objstore

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"strconv"
	"strings"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/base/vfs"
)

// Scheme is a kind of store.
type Scheme string

// These are the supported kinds of stores.
const (
	File  Scheme = "file"
	S3    Scheme = "s3"
	Azure Scheme = "azure"
)

// CredentialSource is a place where the S3 client looks for credentials.
type CredentialSource string

// These are the credential sources, in the order in which the S3 client tries them.
const (
	FromEnvironment CredentialSource = "environment"
	FromWebIdentity CredentialSource = "web identity"
	FromProfile     CredentialSource = "shared credentials file"
	FromContainer   CredentialSource = "container metadata"
	FromInstance    CredentialSource = "instance metadata"
)

// Location says where a store is and how to reach it. An empty optional field is taken from the environment.
type Location struct {
	Scheme Scheme
	// Dir is the root of a File store.
	Dir string
	// Account is the Azure storage account. It may be empty if ConnectionString is set.
	Account string
	// Bucket is the S3 bucket or the Azure container.
	Bucket string
	// Prefix is prepended to each key. If it comes from a URL, it is empty or ends in a slash.
	Prefix string
	// CanOverwrite makes Store.Create replace an existing object atomically instead of failing. Azure ignores it.
	CanOverwrite bool

	// Endpoint is the HTTP or HTTPS URL of the service.
	Endpoint string
	// CAFile names a PEM file with certificate authorities to trust in addition to those of the system.
	CAFile string
	// SkipTLSVerify disables the verification of the server's certificate.
	SkipTLSVerify bool
	// PartSize is the size in bytes of the parts of a large upload, or 0 for the default.
	PartSize int64

	// These fields apply only to S3.
	Region       string
	PathStyle    *bool // PathStyle is nil if the client chooses.
	StorageClass string
	// ACL is the canned ACL of new objects, such as bucket-owner-full-control.
	ACL string
	// Encryption is the server-side encryption of new objects: AES256, aws:kms, or empty for the bucket's default.
	// KMSKeyID selects the key for aws:kms.
	Encryption, KMSKeyID string
	// CredentialsFile names a properties file with keys in the format of Aiven's plug-in. It may change at any time.
	CredentialsFile string
	// CredentialSource, if not empty, is the only source that is tried.
	CredentialSource                           CredentialSource
	AccessKeyID, SecretAccessKey, SessionToken string

	// These fields apply only to Azure.
	AccountKey, SASToken, ConnectionString string
}

// String returns the URL of the location, without parameters and credentials.
func (l Location) String() string {
	root := l.Bucket
	switch l.Scheme {
	case File:
		root = filepath.ToSlash(l.Dir)
		if !filepath.IsAbs(l.Dir) {
			return strings.TrimSuffix(root+"/"+l.Prefix, "/") // A file URL cannot be relative.
		}
	case Azure:
		root = l.Account + "/" + l.Bucket
	case S3:
	}
	return string(l.Scheme) + "://" + strings.TrimSuffix(root+"/"+l.Prefix, "/")
}

// Opener returns the Store at a location that is not a directory. It does not use the network.
type Opener func(Location) (Store, error)

// Open returns the Store at a location. It opens a directory in fsys, and any other location with cloud, which may be
// nil. It does not access the store.
func Open(l Location, fsys vfs.FS, cloud Opener) (Store, error) {
	if l.Scheme == File {
		return &dirStore{fsys: fsys, root: filepath.Clean(l.Dir), prefix: l.Prefix, canOverwrite: l.CanOverwrite}, nil
	}
	if cloud == nil {
		return nil, fmt.Errorf("cannot open %v, because an embedded broker has no clients for cloud stores; "+
			"use a directory, or run the moldau command", l)
	}
	return cloud(l)
}

const urlForms = "use s3://BUCKET/PREFIX, azure://ACCOUNT/CONTAINER/PREFIX or a directory"

var errCredentialsInURL = errors.New("it contains credentials, which would appear in logs; set them in environment " +
	"variables such as AWS_ACCESS_KEY_ID or AZURE_STORAGE_KEY, or in the rsm.config.storage.* settings")

// ParseURL parses s3://BUCKET/PREFIX, azure://ACCOUNT/CONTAINER/PREFIX, file:///DIRECTORY or the name of a directory.
// docs/reference/stores.md lists the parameters. An error does not repeat the URL, which may contain a secret.
func ParseURL(text string) (Location, error) {
	l, err := parseURL(text)
	if err != nil {
		return Location{}, fmt.Errorf("invalid store URL: %w", err)
	}
	return l, nil
}

func parseURL(text string) (Location, error) {
	if !strings.Contains(text, "://") {
		if scheme, _, ok := strings.Cut(text, ":"); text == "" || ok && parameters[Scheme(scheme)] != nil {
			return Location{}, errors.New(urlForms)
		}
		return Location{Scheme: File, Dir: text}, nil
	}
	u, err := url.Parse(text)
	if err != nil || u.Fragment != "" {
		return Location{}, errors.New("it is malformed; " + urlForms + ", without credentials")
	}
	if u.User != nil || u.Scheme != string(File) && strings.Contains(u.Path, "@") && strings.Contains(u.Host, ":") {
		return Location{}, errCredentialsInURL
	}
	l := Location{Scheme: Scheme(u.Scheme)}
	rest := strings.TrimSuffix(strings.TrimPrefix(u.Path, "/"), "/")
	switch l.Scheme {
	case File:
		if u.Host != "" || u.Path == "" {
			return l, errors.New("a file URL needs three slashes and an absolute path, as in file:///mnt/tier")
		}
		l.Dir = filepath.FromSlash(u.Path)
		if filepath.VolumeName(rest) != "" {
			l.Dir = filepath.FromSlash(rest)
		}
		rest = ""
	case S3:
		l.Bucket = u.Host
	case Azure:
		l.Account = u.Host
		l.Bucket, rest, _ = strings.Cut(rest, "/")
	case "gs", "gcs":
		return l, errGoogleCloud
	case "http", "https":
		return l, errors.New("for an S3-compatible server, use s3://BUCKET/PREFIX?endpoint=URL; otherwise " + urlForms)
	default:
		return l, fmt.Errorf("the scheme %q is unknown; %s", u.Scheme, urlForms)
	}
	if rest != "" {
		l.Prefix = rest + "/"
	}
	if err := l.applyQuery(u.RawQuery); err != nil {
		return l, err
	}
	return l, l.check()
}

var errGoogleCloud = errors.New("stores in Google Cloud Storage are not supported, because its S3 interface does " +
	"not offer the conditional uploads that protect objects from being overwritten; " + urlForms)

// setter parses a value into a field of a Location. Its error must not repeat a value that may be a secret.
type setter func(l *Location, value string) error

// parameters holds the URL parameters of each scheme.
var parameters = map[Scheme]map[string]setter{
	File:  {},
	Azure: {"endpoint": setEndpoint, "ca-file": setCAFile, "part-size": setPartSize},
	S3: {
		"endpoint": setEndpoint, "ca-file": setCAFile, "part-size": setPartSize,
		"region": setRegion, "path-style": setPathStyle, "storage-class": setStorageClass,
	},
}

func (l *Location) applyQuery(query string) error {
	values, err := url.ParseQuery(query)
	if err != nil {
		return errors.New("its parameters are malformed; write them as ?NAME=VALUE&NAME=VALUE")
	}
	for name := range values {
		for _, word := range []string{"key", "secret", "token", "sig", "password"} {
			if strings.Contains(strings.ToLower(name), word) {
				return errCredentialsInURL
			}
		}
	}
	for _, name := range sorts.SortedKeys(values) {
		set := parameters[l.Scheme][name]
		if set == nil {
			known := strings.Join(sorts.SortedKeys(parameters[l.Scheme]), ", ")
			return fmt.Errorf("the parameter %q is unknown; %s URLs accept %s", name, l.Scheme, cmp.Or(known, "none"))
		}
		if len(values[name]) > 1 {
			return fmt.Errorf("the parameter %s is given more than once", name)
		}
		if err := set(l, values.Get(name)); err != nil {
			return fmt.Errorf("the parameter %s: %w", name, err)
		}
	}
	return nil
}

// ParseEndpoint parses the URL of a service.
func ParseEndpoint(text string) (*url.URL, error) {
	u, err := url.Parse(strings.TrimRight(text, "/"))
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.User != nil || u.RawQuery != "" {
		return nil, errors.New("an endpoint must be a URL such as https://storage.example.com:9000, without " +
			"credentials and parameters")
	}
	return u, nil
}

func setEndpoint(l *Location, value string) error {
	u, err := ParseEndpoint(value)
	if err == nil {
		l.Endpoint = u.String()
	}
	return err
}

var (
	setCAFile = setText(func(l *Location) *string { return &l.CAFile })
	setRegion = setText(func(l *Location) *string { return &l.Region })
)

func setText(field func(*Location) *string) setter {
	return func(l *Location, value string) error {
		*field(l) = value
		return nil
	}
}

func parseBool(value string) (bool, error) {
	if !strings.EqualFold(value, "true") && !strings.EqualFold(value, "false") {
		return false, fmt.Errorf("%q is neither true nor false", value)
	}
	return strings.EqualFold(value, "true"), nil
}

func setPathStyle(l *Location, value string) error {
	on, err := parseBool(value)
	l.PathStyle = &on
	return err
}

func setPartSize(l *Location, value string) error {
	least := int64(100 << 10)
	if l.Scheme == S3 {
		least = 5 << 20
	}
	n, err := strconv.ParseInt(value, 10, 32)
	if err != nil || n < least {
		return fmt.Errorf("%q is not a number of bytes between %d and 2 GiB", value, least)
	}
	l.PartSize = n
	return nil
}

func setStorageClass(l *Location, value string) error {
	l.StorageClass = strings.ToUpper(value)
	if l.StorageClass == "GLACIER" || l.StorageClass == "DEEP_ARCHIVE" {
		return fmt.Errorf("consumers could not read objects of the class %s; use GLACIER_IR or STANDARD_IA", value)
	}
	return nil
}

// check returns an error if a field is missing or contradicts another one.
func (l *Location) check() error {
	const nameCharacters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-"
	switch {
	case l.Scheme == File && l.Dir == "":
		return errors.New("the directory is missing")
	case l.Scheme != File && l.Bucket == "":
		return errors.New("the bucket or container is missing")
	case l.Scheme == Azure && l.Account == "" && l.ConnectionString == "" && l.Endpoint == "":
		return errors.New("the storage account is missing")
	case strings.Trim(l.Account+l.Bucket, nameCharacters) != "":
		return errors.New("the name of a bucket, container or account may contain only letters, digits, dots, " +
			"hyphens and underscores; set the address of a server as the endpoint")
	case CheckKey(l.Prefix+"key") != nil:
		return errors.New("the prefix must not begin with a slash or contain an empty, . or .. element")
	case (l.AccessKeyID == "") != (l.SecretAccessKey == ""), l.SessionToken != "" && l.AccessKeyID == "":
		return errors.New("static credentials need both the access key ID and the secret access key")
	}
	return nil
}
