package azure

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"io"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/streaming"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/blob"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/bloberror"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/blockblob"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/container"

	"moldau.dev/moldau/internal/objstore"
	"moldau.dev/moldau/internal/objstore/httpstore"
)

// service implements httpstore.Service.
type service struct {
	client     *container.Client
	container  string
	credential credential
}

func ifAbsent() *blob.AccessConditions {
	return &blob.AccessConditions{
		ModifiedAccessConditions: &blob.ModifiedAccessConditions{IfNoneMatch: new(azcore.ETagAny)},
	}
}

func (s *service) Put(ctx context.Context, name string, body httpstore.Body, overwrite bool) error {
	options := &blockblob.UploadOptions{TransactionalValidation: blob.TransferValidationTypeMD5(body.MD5)}
	if !overwrite {
		options.AccessConditions = ifAbsent()
	}
	_, err := s.client.NewBlockBlobClient(name).Upload(ctx, streaming.NopCloser(body), options)
	return err
}

func (s *service) Begin(_ context.Context, name string, parts int) (httpstore.Upload, error) {
	// All uploads to a blob share its uncommitted blocks, so each needs its own IDs, and all must have the same length.
	u, unique := &upload{blob: s.client.NewBlockBlobClient(name)}, rand.Text()
	for i := range parts {
		u.blocks = append(u.blocks, base64.StdEncoding.EncodeToString(fmt.Appendf(nil, "%.26s-%06d", unique, i)))
	}
	return u, nil
}

type upload struct {
	blob   *blockblob.Client
	blocks []string
}

func (u *upload) Put(ctx context.Context, index int, body httpstore.Body) error {
	_, err := u.blob.StageBlock(ctx, u.blocks[index], streaming.NopCloser(body),
		&blockblob.StageBlockOptions{TransactionalValidation: blob.TransferValidationTypeMD5(body.MD5)})
	return err
}

func (u *upload) Commit(ctx context.Context, parts int) error {
	_, err := u.blob.CommitBlockList(ctx, u.blocks[:parts],
		&blockblob.CommitBlockListOptions{AccessConditions: ifAbsent()})
	if bloberror.HasCode(err, bloberror.InvalidBlockList) {
		// The commit of a concurrent upload discards the blocks of this one.
		if _, err := u.blob.GetProperties(ctx, nil); err == nil {
			return errExists
		}
	}
	return err
}

// Abort does nothing. Azure has no request that discards only the blocks of one upload, and removes uncommitted blocks
// after a week.
func (*upload) Abort(context.Context) error { return nil }

func (s *service) Get(ctx context.Context, name string, position, length int64) (io.ReadCloser, string, error) {
	response, err := s.client.NewBlobClient(name).DownloadStream(ctx,
		&blob.DownloadStreamOptions{Range: blob.HTTPRange{Offset: position, Count: length}})
	return response.Body, valueOf(response.ContentRange), err
}

func (s *service) List(ctx context.Context, prefix string, yield func(objstore.Object) bool) error {
	pager := s.client.NewListBlobsFlatPager(&container.ListBlobsFlatOptions{Prefix: &prefix})
	for pager.More() {
		page, err := pager.NextPage(ctx)
		if err != nil {
			return err
		}
		for _, item := range valueOf(page.Segment).BlobItems {
			p := valueOf(item.Properties)
			if valueOf(p.ResourceType) == "directory" {
				continue // An account with a hierarchical namespace lists its directories.
			}
			o := objstore.Object{
				Key:      valueOf(item.Name),
				Size:     valueOf(p.ContentLength),
				Modified: valueOf(p.LastModified),
			}
			if !yield(o) {
				return nil
			}
		}
	}
	return nil
}

func (s *service) Delete(ctx context.Context, name string) error {
	_, err := s.client.NewBlobClient(name).Delete(ctx, nil)
	if bloberror.HasCode(err, bloberror.BlobNotFound) {
		return nil
	}
	return err
}

// valueOf returns an optional field of a response, or the zero value if it is absent.
func valueOf[T any](p *T) (value T) {
	if p != nil {
		value = *p
	}
	return value
}
