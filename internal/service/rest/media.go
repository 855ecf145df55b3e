package rest

import (
	"cmp"
	"net/http"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/schema/serde"
	"moldau.dev/moldau/internal/service"
)

// plainMedia is the v2 media type for bodies that contain no records.
const plainMedia = "application/vnd.kafka.v2+json"

// mediaOf returns the v2 media type for records in the given format.
func mediaOf(format serde.Type) string {
	return "application/vnd.kafka." + strings.ToLower(string(format)) + ".v2+json"
}

// parseFormat parses the name of a v2 embedded format and reports whether it is supported.
func parseFormat(name string) (serde.Type, bool) {
	format := serde.Type(strings.ToUpper(name))
	return format, format == serde.Binary || format == serde.JSON || format.HasSchema()
}

// formatOf returns the record format, such as Avro for application/vnd.kafka.avro.v2+json, that a media type of REST
// API v1 or v2 selects. It also reports whether the media type is supported. The format is empty for a generic type
// such as application/json.
func formatOf(media string) (serde.Type, bool) {
	media, _, _ = strings.Cut(strings.ToLower(media), ";")
	media = strings.TrimSpace(media)
	rest, isKafka := strings.CutPrefix(media, "application/vnd.kafka")
	rest, isJSON := strings.CutSuffix(rest, "+json")
	if !isKafka || !isJSON {
		return "", slices.Contains([]string{"", "application/json", "application/*", "*/json", "*/*"}, media)
	}
	rest = strings.TrimSuffix(strings.TrimSuffix(rest, ".v2"), ".v1")
	if rest == "" {
		return "", true
	}
	return parseFormat(rest[1:])
}

// acceptedFormats returns the formats of the supported media types in the Accept header.
func (c *call) acceptedFormats() (formats []serde.Type) {
	for media := range strings.SplitSeq(strings.Join(c.r.Header.Values("Accept"), ","), ",") {
		if format, ok := formatOf(media); ok {
			formats = append(formats, format)
		}
	}
	return formats
}

func (c *call) negotiate() error {
	if len(c.acceptedFormats()) == 0 {
		return service.Errorf(http.StatusNotAcceptable, "The Accept header contains no supported media type: use %s",
			plainMedia)
	}
	if c.r.Header.Get("Accept") != "application/json" {
		c.w.Header().Set("Content-Type", plainMedia)
	}
	return nil
}

// requestFormat returns the format of the records in the request body, based on the Content-Type header.
func (c *call) requestFormat() (serde.Type, error) {
	media := c.r.Header.Get("Content-Type")
	format, ok := formatOf(media)
	if !ok && media != "application/octet-stream" {
		return "", service.Errorf(http.StatusUnsupportedMediaType,
			"Content-Type %s is not supported: send %s, or the same with binary, avro, protobuf or jsonschema",
			media, mediaOf(serde.JSON))
	}
	return cmp.Or(format, serde.Binary), nil
}
