package s3

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/encrypt"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/objstore"
	"moldau.dev/moldau/internal/objstore/httpstore"
)

// deniedWriteDelay is the delay before a write is repeated after a denial that may be transient.
const deniedWriteDelay = 20 * time.Millisecond

// service implements httpstore.Service. Each method calls keys.ensure before it uses the client.
type service struct {
	client       *minio.Core
	keys         *keyring
	bucket       string
	storageClass string
	canOverwrite bool
	// protection holds the ACL and the encryption of all new objects.
	protection minio.PutObjectOptions
}

// Open returns the store at an S3 location. It does not use the network.
func Open(l objstore.Location) (objstore.Store, error) {
	endpoint, err := objstore.ParseEndpoint(cmp.Or(l.Endpoint, os.Getenv("AWS_ENDPOINT_URL_S3"),
		os.Getenv("AWS_ENDPOINT_URL"), "https://s3.amazonaws.com"))
	if err != nil {
		return nil, fmt.Errorf("invalid AWS_ENDPOINT_URL or AWS_ENDPOINT_URL_S3: %w", err)
	}
	if endpoint.Path != "" {
		return nil, errors.New("an S3 endpoint must not have a path; put the bucket and the prefix in the store URL")
	}
	l.CAFile = cmp.Or(l.CAFile, os.Getenv("AWS_CA_BUNDLE"))
	l.Region = cmp.Or(l.Region, os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION"))
	transport, err := httpstore.NewTransport(l)
	if err != nil {
		return nil, err
	}
	s := &service{
		keys: newKeyring(l, transport), bucket: l.Bucket, storageClass: l.StorageClass, canOverwrite: l.CanOverwrite,
	}
	if s.protection, err = protection(l); err != nil {
		return nil, err
	}
	options := &minio.Options{
		Creds: s.keys.signing, Secure: endpoint.Scheme == "https", Transport: transport, Region: l.Region,
		MaxRetries: httpstore.MaxAttempts,
	}
	if l.PathStyle != nil {
		options.BucketLookup = minio.BucketLookupDNS
		if *l.PathStyle {
			options.BucketLookup = minio.BucketLookupPath
		}
	}
	if s.client, err = minio.NewCore(endpoint.Host, options); err != nil {
		return nil, fmt.Errorf("invalid S3 endpoint: %w", err)
	}
	s.client.SetS3EnableDualstack(false) // Use the host names that Amazon's SDKs use, and that firewalls allow.
	return httpstore.New(l, s), nil
}

func protection(l objstore.Location) (options minio.PutObjectOptions, err error) {
	if l.ACL != "" {
		options.UserMetadata = map[string]string{"x-amz-acl": l.ACL}
	}
	switch l.Encryption {
	case "AES256":
		options.ServerSideEncryption = encrypt.NewSSE()
	case "aws:kms":
		options.ServerSideEncryption, err = encrypt.NewSSEKMS(l.KMSKeyID, nil)
	}
	return options, err
}

func checksum(body httpstore.Body) string { return base64.StdEncoding.EncodeToString(body.MD5) }

func (s *service) Put(ctx context.Context, name string, body httpstore.Body, overwrite bool) error {
	if err := s.keys.ensure(ctx); err != nil {
		return err
	}
	// The signature covers the MD5 checksum, so a second hash of the content is not needed.
	options := s.protection
	options.DisableContentSha256 = true
	if !overwrite {
		// Objects that are replaced keep the default class, because the other classes charge for early deletion.
		options.StorageClass = s.storageClass
		if !s.canOverwrite {
			options.SetMatchETagExcept("*")
		}
	}
	for attempt := 1; ; attempt++ {
		content := io.NewSectionReader(body, 0, body.Size())
		_, err := s.client.PutObject(ctx, s.bucket, name, content, body.Size(), checksum(body), "", options)
		if attempt == httpstore.MaxAttempts || !mayBeTransientDenial(err) {
			return err
		}
		if err := pause.For(ctx, deniedWriteDelay); err != nil {
			return err
		}
	}
}

func (s *service) Begin(ctx context.Context, name string, parts int) (httpstore.Upload, error) {
	if err := s.keys.ensure(ctx); err != nil {
		return nil, err
	}
	options := s.protection
	options.StorageClass = s.storageClass
	id, err := s.client.NewMultipartUpload(ctx, s.bucket, name, options)
	if err != nil {
		return nil, err
	}
	return &upload{service: s, name: name, id: id, parts: make([]minio.CompletePart, parts)}, nil
}

type upload struct {
	*service
	name, id string
	parts    []minio.CompletePart
}

func (u *upload) Put(ctx context.Context, index int, body httpstore.Body) error {
	if err := u.keys.ensure(ctx); err != nil {
		return err
	}
	part, err := u.client.PutObjectPart(ctx, u.bucket, u.name, u.id, index+1, body, body.Size(),
		minio.PutObjectPartOptions{Md5Base64: checksum(body), DisableContentSha256: true})
	u.parts[index] = minio.CompletePart{PartNumber: index + 1, ETag: part.ETag}
	return err
}

func (u *upload) Commit(ctx context.Context, parts int) error {
	if err := u.keys.ensure(ctx); err != nil {
		return err
	}
	var options minio.PutObjectOptions
	if !u.canOverwrite {
		options.SetMatchETagExcept("*")
	}
	_, err := u.client.CompleteMultipartUpload(ctx, u.bucket, u.name, u.id, u.parts[:parts], options)
	return err
}

func (u *upload) Abort(ctx context.Context) error {
	if err := u.keys.ensure(ctx); err != nil {
		return err
	}
	return u.client.AbortMultipartUpload(ctx, u.bucket, u.name, u.id)
}

func (s *service) Get(ctx context.Context, name string, position, length int64) (io.ReadCloser, string, error) {
	if err := s.keys.ensure(ctx); err != nil {
		return nil, "", err
	}
	var options minio.GetObjectOptions
	if length > 0 {
		options.Set("Range", fmt.Sprintf("bytes=%d-%d", position, position+length-1))
	} else if position > 0 {
		options.Set("Range", fmt.Sprintf("bytes=%d-", position))
	}
	body, _, header, err := s.client.GetObject(ctx, s.bucket, name, options)
	return body, header.Get("Content-Range"), err
}

func (s *service) List(ctx context.Context, prefix string, yield func(objstore.Object) bool) error {
	if err := s.keys.ensure(ctx); err != nil {
		return err
	}
	options := minio.ListObjectsOptions{Prefix: prefix, Recursive: true, FetchOwner: new(false)}
	for o := range s.client.ListObjectsIter(ctx, s.bucket, options) {
		if o.Err != nil || !yield(objstore.Object{Key: o.Key, Size: o.Size, Modified: o.LastModified}) {
			return o.Err
		}
		if err := s.keys.ensure(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (s *service) Delete(ctx context.Context, name string) error {
	if err := s.keys.ensure(ctx); err != nil {
		return err
	}
	err := s.client.RemoveObject(ctx, s.bucket, name, minio.RemoveObjectOptions{})
	if isMissingKey(minio.ToErrorResponse(err)) {
		return nil
	}
	return err
}
