package api

import (
	"context"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension"
	"moldau.dev/moldau/internal/kafka/extension/usertag"
)

// apiVersions serves ApiVersions requests from the table of APIs.
type apiVersions struct {
	table     []API
	image     func() *metadata.Image
	clusterID string
	nodeID    kafka.NodeID
	// kraftVersion returns the level of the kraft.version feature. If the function is nil, the level is 0.
	kraftVersion func() int16
}

// ApiVersions returns the supported APIs and their version ranges (KIP-35, KIP-511, KIP-1242).
func (v *apiVersions) ApiVersions(
	_ context.Context, rc *request.Context, req *kmsg.ApiVersionsRequest,
) (*kmsg.ApiVersionsResponse, error) {
	if err := v.check(rc, req); err != nil {
		return nil, err
	}
	if req.Version >= 3 && rc.Conn != nil {
		version, user := usertag.Cut(req.ClientSoftwareVersion)
		name, isBackground := strings.CutSuffix(req.ClientSoftwareName, extension.BackgroundSuffix)
		rc.Conn.SetSoftware(name, version)
		rc.Conn.ClaimedUser = user
		rc.Conn.ClaimsBackground = isBackground
	}
	resp := req.ResponseKind().(*kmsg.ApiVersionsResponse)
	listener := Broker
	if rc.OnControllerListener {
		listener = Controller
	}
	for i := range v.table {
		if api := &v.table[i]; api.Listeners&listener != 0 && (api.IsAdvertised == nil || api.IsAdvertised()) {
			resp.ApiKeys = append(resp.ApiKeys, keyOf(api))
		}
	}
	slices.SortFunc(resp.ApiKeys, func(a, b kmsg.ApiVersionsResponseApiKey) int {
		return int(a.ApiKey) - int(b.ApiKey)
	})
	v.addFeatures(resp)
	if extension.Has(&req.UnknownTags, extension.EndLongPollTag) {
		resp.UnknownTags.Set(extension.EndLongPollTag, nil)
	}
	return resp, nil
}

// check rejects an ApiVersions request if its client software name or version is invalid, or if the cluster ID or node
// ID that it expects differs from this node's.
func (v *apiVersions) check(rc *request.Context, req *kmsg.ApiVersionsRequest) error {
	switch {
	case req.Version >= 3 &&
		(!isValidSoftwareName(req.ClientSoftwareName) || !isValidSoftwareName(req.ClientSoftwareVersion)):
		return kerr.InvalidRequest
	case req.Version < 5 || rc.OnControllerListener: // The cluster ID and node ID are checked only on broker listeners.
		return nil
	case (req.ClusterID == nil) != (req.NodeID == int32(kafka.NoNode)):
		return kerr.InvalidRequest
	case req.ClusterID != nil && (*req.ClusterID != v.clusterID || kafka.NodeID(req.NodeID) != v.nodeID):
		return kerr.RebootstrapRequired
	}
	return nil
}

// addFeatures adds the supported and finalized feature levels to the response. Versions before 4 cannot express a
// minimum level of 0 (KAFKA-17011), so they omit such features.
func (v *apiVersions) addFeatures(resp *kmsg.ApiVersionsResponse) {
	for _, f := range metadata.SupportedFeatures() {
		if resp.Version < 4 && f.Min == 0 {
			continue
		}
		supported := kmsg.NewApiVersionsResponseSupportedFeature()
		supported.Name = f.Name
		supported.MinVersion = f.Min
		supported.MaxVersion = f.Max
		resp.SupportedFeatures = append(resp.SupportedFeatures, supported)
	}
	image := v.image()
	resp.FinalizedFeaturesEpoch = int64(image.Offset())
	finalize := func(name string, level int16) {
		finalized := kmsg.NewApiVersionsResponseFinalizedFeature()
		finalized.Name = name
		finalized.MinVersionLevel = level
		finalized.MaxVersionLevel = level
		resp.FinalizedFeatures = append(resp.FinalizedFeatures, finalized)
	}
	for name, level := range image.Features() {
		finalize(name, level)
	}
	if v.kraftVersion != nil && v.kraftVersion() > 0 {
		finalize(metadata.FeatureKRaftVersion, v.kraftVersion())
	}
}

func keyOf(api *API) kmsg.ApiVersionsResponseApiKey {
	key := kmsg.NewApiVersionsResponseApiKey()
	key.ApiKey = int16(api.Key)
	key.MinVersion = api.AdvertisedMin
	key.MaxVersion = api.Max
	return key
}

// isValidSoftwareName reports whether s is a valid client software name or version. Kafka allows letters, digits, dots
// and dashes, and the first and last characters must be letters or digits.
func isValidSoftwareName(s string) bool {
	for i := range len(s) {
		c := s[i]
		isLower := c >= 'a' && c <= 'z'
		isUpper := c >= 'A' && c <= 'Z'
		isDigit := c >= '0' && c <= '9'
		alphanumeric := isLower || isUpper || isDigit
		inner := (c == '.' || c == '-') && i > 0 && i < len(s)-1
		if !alphanumeric && !inner {
			return false
		}
	}
	return s != ""
}
