package admin

import (
	"context"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/base/version"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// MetadataVersion is the feature that determines which records the metadata log may contain.
const MetadataVersion = "metadata.version"

// Feature describes a feature of the cluster. Level is nil if the feature is disabled.
type Feature struct {
	Feature string `json:"feature"`
	Min     int16  `json:"supportedMin"`
	Max     int16  `json:"supportedMax"`
	Level   *int16 `json:"finalized"`
}

// Description describes the feature's finalized version level (KIP-584). It returns "" if the level is unknown.
func (f *Feature) Description() string {
	if f.Level == nil {
		return ""
	}
	return kversion.FeatureLevelDescription(f.Feature, *f.Level)
}

// ListFeatures returns the features of the cluster, sorted by name.
func (cl *Client) ListFeatures(ctx context.Context) (_ []Feature, err error) {
	defer convertError(&err)
	o, err := cl.readOverview(ctx)
	if err != nil {
		return nil, err
	}
	return nonNil(o.Features), nil
}

// ReadAPIVersions returns the ApiVersions response of a broker or a controller. It includes the node's features.
func ReadAPIVersions(ctx context.Context, from kmsg.Requestor) (*kmsg.ApiVersionsResponse, error) {
	req := kmsg.NewPtrApiVersionsRequest()
	req.ClientSoftwareName = "moldau"
	req.ClientSoftwareVersion = version.Number
	resp, err := req.RequestWith(ctx, from)
	if err != nil {
		return nil, err
	}
	return resp, kerr.ErrorForCode(resp.ErrorCode)
}

// ParseFeatures extracts the features from an ApiVersions response, sorted by name.
func ParseFeatures(r *kmsg.ApiVersionsResponse) []Feature {
	list := []Feature{}
	for _, supported := range r.SupportedFeatures {
		f := Feature{Feature: supported.Name, Min: supported.MinVersion, Max: supported.MaxVersion}
		for _, finalized := range r.FinalizedFeatures {
			if finalized.Name == f.Feature && finalized.MaxVersionLevel > 0 {
				f.Level = &finalized.MaxVersionLevel
			}
		}
		list = append(list, f)
	}
	sorts.SortFunc(list, func(a, b Feature) int { return strings.Compare(a.Feature, b.Feature) })
	return list
}

// kafkaRelease returns the Kafka release that a broker is compatible with. It uses the highest supported
// metadata.version or, for brokers without that feature, the supported request versions.
func kafkaRelease(r *kmsg.ApiVersionsResponse) string {
	for _, f := range ParseFeatures(r) {
		if f.Feature != MetadataVersion {
			continue
		}
		if name, _, ok := strings.Cut(kversion.FeatureLevelDescription(f.Feature, f.Max), "-IV"); ok {
			return name
		}
	}
	return kversion.FromApiVersionsResponse(r).VersionGuess()
}

// APIVersion is the range of supported versions of one Kafka request.
type APIVersion struct {
	Key  int16  `json:"apiKey"`
	Name string `json:"name"`
	Min  int16  `json:"minVersion"`
	Max  int16  `json:"maxVersion"`

	brokers int
}

// ListAPIVersions returns the requests and versions that a broker supports, sorted by API key. If broker is negative,
// it returns those that all brokers support.
func (cl *Client) ListAPIVersions(ctx context.Context, broker int32) (_ []APIVersion, err error) {
	defer convertError(&err)
	versions, err := cl.kadm.ApiVersions(ctx)
	if err != nil {
		return nil, err
	}
	shared := map[int16]*APIVersion{}
	queried := 0
	for _, v := range versions.Sorted() {
		if broker >= 0 && v.NodeID != broker {
			continue
		}
		if v.Err != nil {
			return nil, fmt.Errorf("query broker %d: %w", v.NodeID, v.Err)
		}
		queried++
		v.EachKeySorted(func(key, first, last int16) {
			a := shared[key]
			if a == nil {
				a = &APIVersion{Key: key, Name: protocol.KeyName(key), Min: first, Max: last}
				shared[key] = a
			}
			a.Min = max(a.Min, first)
			a.Max = min(a.Max, last)
			a.brokers = a.brokers + 1
		})
	}
	if queried == 0 {
		return nil, withHint(notFoundf("there is no broker %d", broker), "'moldau cluster nodes' lists them")
	}
	rows := []APIVersion{}
	for _, key := range sorts.SortedKeys(shared) {
		if a := shared[key]; a.brokers == queried && a.Min <= a.Max {
			rows = append(rows, *a)
		}
	}
	return rows, nil
}
