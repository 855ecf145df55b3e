package catalog

import (
	"regexp"
	"slices"
	"strings"

	"moldau.dev/moldau/connect"
)

// The layout of a form follows from the names of the settings. Connectors share most of their vocabulary, so these
// rules also arrange the settings of a user's own plug-in.

// CommonGroup is the group of the required settings, and of the others that most configurations need.
const CommonGroup = "Common"

// commonKeys lists the optional settings that belong to CommonGroup.
var commonKeys = []string{
	"topics", "topic.prefix", "kafka.topic", "logs.topic", "metrics.topic", "traces.topic", "groups",
	"table.include.list", "database.include.list", "database", "collection", "file", "quickstart",
	"database.port", "database.password", "connection.uri", "connection.user", "connection.username",
	"connection.password", "mqtt.username", "mqtt.password", "listen.port", "aws.access.key.id",
	"aws.secret.access.key", "s3.region", "aws.s3.region", "insert.mode", "pk.mode", "primary.key.mode",
	"incrementing.column.name", "timestamp.column.name",
}

// nestedGroups has the groups of a connector's other plug-ins, by the start of their keys.
var nestedGroups = map[string]string{
	"transforms": "Transforms", "predicates": "Predicates",
	"key.converter": "Converters", "value.converter": "Converters", "header.converter": "Converters",
}

// groupRules assigns a setting to the first group whose pattern matches its key.
var groupRules = []struct {
	group   string
	pattern *regexp.Regexp
}{
	{"Security", regexp.MustCompile(`ssl|sasl|\bauth|oauth2|security|credentials|\.sse|certificates|verifier`)},
	{"Snapshots", regexp.MustCompile(`snapshot|^signal\.|^startup\.|^copy\.existing|^read\.only`)},
	{"Selection", regexp.MustCompile(`[.](include|exclude)([.]list)?$|whitelist|blacklist|^topics\.regex|^query`)},
	{"Error handling", regexp.MustCompile(`\berrors?\b|failure|^behavior\.on|^drop\.invalid|^max\.retries|^retry\.`)},
	{"Replication", regexp.MustCompile(`^(slot|publication|publish\.via|plugin|lsn|gtid|replica)\.|\.(slot|lsn)\.`)},
	{"Connection", regexp.MustCompile(`^(connect|connection|database|listen|mqtt|server)\.|proxy|timeout|connections`)},
	{"Topics", regexp.MustCompile(`\btopics?\b|replication\.factor`)},
	{"Data format", regexp.MustCompile(`format|schema|handling\.mode|precision|codec|compression|zone|column|field`)},
	{"Throughput and delivery", regexp.MustCompile(`^tasks\.|batch|poll|interval|flush|^max\.|exactly|transaction`)},
}

// otherGroup has the settings that match no rule.
const otherGroup = "Advanced"

// GroupOf returns the title under which a form shows a setting of a connector. The setting of a converter, a transform
// or a predicate must have its full name.
func GroupOf(s *connect.Setting) string {
	for prefix, group := range nestedGroups {
		if strings.HasPrefix(s.Name+".", prefix+".") {
			return group
		}
	}
	if s.Required || slices.Contains(commonKeys, s.Name) {
		return CommonGroup
	}
	for _, rule := range groupRules {
		if rule.pattern.MatchString(s.Name) {
			return rule.group
		}
	}
	return otherGroup
}
