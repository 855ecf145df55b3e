package request

import (
	"strconv"
	"strings"

	"moldau.dev/moldau/broker/internal/network"
)

// IsLibrdkafkaSince reports whether a client is librdkafka major.minor or later, or a binding that reports such a
// version.
func IsLibrdkafkaSince(software network.ClientSoftware, major, minor int) bool {
	// A binding has a version such as 2.16.1-rdkafka-2.16.0, or else the version of the library itself.
	_, version, found := strings.Cut(software.Version, "rdkafka-")
	if !found {
		if software.Name != "librdkafka" && !strings.HasPrefix(software.Name, "confluent-kafka-") {
			return false
		}
		version = software.Version
	}
	first, rest, _ := strings.Cut(strings.TrimPrefix(version, "v"), ".")
	second, _, _ := strings.Cut(rest, ".")
	gotMajor, majorErr := strconv.Atoi(first)
	gotMinor, minorErr := strconv.Atoi(second)
	if majorErr != nil || minorErr != nil {
		return false
	}
	if gotMajor != major {
		return gotMajor > major
	}
	return gotMinor >= minor
}

// ignoresLeaderOfSameEpoch reports whether a client moves to another leader only if the leader epoch has increased.
// librdkafka does so from 2.4.0 (pull request 4680) until the fix in 2.8.0 (pull request 4901).
func ignoresLeaderOfSameEpoch(software network.ClientSoftware) bool {
	return IsLibrdkafkaSince(software, 2, 4) && !IsLibrdkafkaSince(software, 2, 8)
}
