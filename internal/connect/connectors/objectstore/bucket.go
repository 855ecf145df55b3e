package objectstore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/objstore"
	"moldau.dev/moldau/internal/objstore/s3"
)

const (
	// stallTimeout cancels a request that makes no progress.
	stallTimeout = 30 * time.Second
	// maxKeyLength is the limit of S3, and maxElementLength is that of directories and MinIO. Both are in bytes.
	maxKeyLength, maxElementLength = 1024, 255
)

// bucket is the destination of a connector.
type bucket struct {
	location objstore.Location
	files    connect.Files
	// nameSetting is the setting with the name of the bucket.
	nameSetting string
	hasJournal  bool
	openStore   objstore.Opener

	// store creates only new objects, and overwriting also replaces existing ones. Both are nil before open.
	store, overwriting objstore.Store
}

// newBucket completes a location with the settings that the vendors have in common, or that differ only in name.
func newBucket(
	config *connect.Config, l objstore.Location, nameSetting, urlSetting, regionSetting string,
) (*bucket, error) {
	l.Scheme, l.Bucket, l.Region = objstore.S3, config.String(nameSetting), config.String(regionSetting)
	l.AccessKeyID, l.SecretAccessKey = config.String(accessKeySetting), config.String(secretKeySetting)
	if objstore.CheckKey(l.Bucket) != nil || strings.ContainsAny(l.Bucket, "/:") {
		return nil, connect.Invalidf(
			nameSetting,
			"%q is not the name of a bucket. Leave out s3:// and any path",
			l.Bucket,
		)
	}
	// The region becomes a part of the name of the host that receives the worker's web identity token.
	if !regexp.MustCompile(`^[\w-]*$`).MatchString(l.Region) {
		return nil, connect.Invalidf(regionSetting, "%q is not the name of a region, such as eu-west-1", l.Region)
	}
	if err := setEndpoint(&l, config.String(urlSetting), config.Files); err != nil {
		return nil, &connect.SettingError{Name: urlSetting, Err: err}
	}
	if err := checkCredentials(l, config.Buckets); err != nil {
		return nil, &connect.SettingError{Name: accessKeySetting, Err: err}
	}
	return &bucket{
		location: l, files: config.Files, nameSetting: nameSetting, hasJournal: config.Bool(exactlyOnceSetting),
		openStore: storeOpener(config.Files),
	}, nil
}

func setEndpoint(l *objstore.Location, url string, files connect.Files) error {
	switch {
	case url == "":
		return nil
	case strings.HasPrefix(url, "file:"):
		dir, err := objstore.ParseURL(url)
		if err != nil {
			return err
		}
		l.Scheme, l.Dir = objstore.File, filepath.Join(dir.Dir, l.Bucket)
		return files.Check(l.Dir)
	case !strings.Contains(url, "://"):
		url = "https://" + url
	}
	endpoint, err := objstore.ParseEndpoint(url)
	if err == nil {
		l.Endpoint = endpoint.String()
	}
	return err
}

// checkCredentials restricts the use of the worker's own credentials. Inside a node, they may open the cluster's tiered
// storage, and a session token would be disclosed to any endpoint that the creator of a connector chooses.
func checkCredentials(l objstore.Location, allowed []string) error {
	const advice = "Set " + accessKeySetting + " and " + secretKeySetting
	switch {
	case l.Scheme == objstore.File, l.AccessKeyID != "" && l.SecretAccessKey != "":
		return nil
	case l.AccessKeyID != "" || l.SecretAccessKey != "":
		return errors.New("only one half of the credentials is set. " + advice)
	case l.Endpoint != "":
		return errors.New("the worker's own AWS credentials are not sent to a connector's endpoint. " + advice)
	case !slices.Contains(allowed, l.Bucket):
		return fmt.Errorf("connectors may not use the worker's own AWS credentials for the bucket %s. %s, or add the "+
			"bucket to the worker's setting moldau.connect.allowed.buckets", l.Bucket, advice)
	}
	return nil
}

func (b *bucket) open() (err error) {
	if b.location.Scheme == objstore.File {
		// Unlike Files.Check, Stat follows symbolic links.
		if _, err := b.files.Stat(b.location.Dir); unless(err, fs.ErrNotExist) != nil {
			return err
		}
	}
	if b.store, err = b.openStore(b.location); err != nil {
		return err
	}
	overwriting := b.location
	overwriting.CanOverwrite = true
	b.overwriting, err = b.openStore(overwriting)
	return err
}

// storeOpener returns a function that opens a bucket, or a directory that it confines to the allowed ones.
func storeOpener(allowed connect.Files) objstore.Opener {
	return func(l objstore.Location) (objstore.Store, error) {
		store, err := objstore.Open(l, vfs.Confined(allowed.Resolve), s3.Open)
		if err != nil {
			return nil, err
		}
		return objstore.WithTimeout(store, stallTimeout), nil
	}
}

// Check lists the plans. Without them, the connector needs only the permission to write, which cannot be tested.
func (s *sink) Check(ctx context.Context) error {
	err := s.bucket.open()
	if err == nil && s.bucket.hasJournal {
		for _, err = range s.bucket.store.List(ctx, s.root+journalRoot) {
			break
		}
	}
	if err != nil {
		return &connect.SettingError{Name: s.bucket.nameSetting, Err: err}
	}
	return nil
}

// checkName returns an error unless a group can have the name, which may contain data from a record.
func (l *layout) checkName(name string) error {
	for _, out := range l.outputs {
		key := name + out.extension
		isTooLong := func(element string) bool { return len(element) > maxElementLength }
		if len(key) > maxKeyLength || slices.ContainsFunc(strings.Split(key, "/"), isTooLong) {
			return fmt.Errorf("the object key %.100q... is longer than %d bytes, or than %d bytes between two slashes",
				key, maxKeyLength, maxElementLength)
		}
		if strings.Contains("/"+key, "/"+journalRoot) {
			return fmt.Errorf("the object key %q is in a directory %s, which is reserved", key, journalRoot)
		}
		if err := objstore.CheckKey(key); err != nil {
			return err
		}
	}
	return nil
}
