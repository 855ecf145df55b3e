package rest

import (
	"cmp"
	"net/http"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/schema/serde"
	"moldau.dev/moldau/internal/service"
)

// plainMedia is the media type of v2 where there are no records.
const plainMedia = "application/vnd.kafka.v2+json"

// mediaOf is the media type of v2 with records of a format.
func mediaOf(format serde.Type) string {
	return "application/vnd.kafka." + strings.ToLower(string(format)) + ".v2+json"
}

// parseFormat reads the name of an embedded format of v2.
func parseFormat(name string) (serde.Type, bool) {
	format := serde.Type(strings.ToUpper(name))
	return format, format == serde.Binary || format == serde.JSON || format.HasSchema()
}

// formatOf reads a media type of v2, or of v1 before it. The format is empty if it names none.
func formatOf(media string) (serde.Type, bool) {
	media, _, _ = strings.Cut(strings.ToLower(media), ";")
	media = strings.TrimSpace(media)
	rest, isKafka := strings.CutPrefix(media, "application/vnd.kafka")
	rest, isJSON := strings.CutSuffix(rest, "+json")
	if !isKafka || !isJSON {
		return "", slices.Contains([]string{"", "application/json", "application/*", "*/json", "*/*"}, media)
	}
	if rest = strings.TrimSuffix(strings.TrimSuffix(rest, ".v2"), ".v1"); rest == "" {
		return "", true
	}
	return parseFormat(rest[1:])
}

// accepted returns the formats of those media types of Accept that are known.
func (c *call) accepted() (formats []serde.Type) {
	for media := range strings.SplitSeq(strings.Join(c.r.Header.Values("Accept"), ","), ",") {
		if format, ok := formatOf(media); ok {
			formats = append(formats, format)
		}
	}
	return formats
}

func (c *call) negotiate() error {
	if len(c.accepted()) == 0 {
		return service.Errorf(http.StatusNotAcceptable, "Accept names nothing that is served here: ask for %s", plainMedia)
	}
	if c.r.Header.Get("Accept") != "application/json" {
		c.w.Header().Set("Content-Type", plainMedia)
	}
	return nil
}

// sentFormat returns the format of the records in the request.
func (c *call) sentFormat() (serde.Type, error) {
	media := c.r.Header.Get("Content-Type")
	format, ok := formatOf(media)
	if !ok && media != "application/octet-stream" {
		return "", service.Errorf(http.StatusUnsupportedMediaType, "Content-Type %s names no format: send %s, or the same with binary, avro, protobuf or jsonschema", media, mediaOf(serde.JSON))
	}
	return cmp.Or(format, serde.Binary), nil
}
