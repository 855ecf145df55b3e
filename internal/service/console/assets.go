package console

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"embed"
	"encoding/json"
	"fmt"
	"html"
	"net/http"
	"path"
	"strings"
	"sync"

	"moldau.dev/moldau/internal/service"
)

// dist is written by `make console`.
//
//go:embed dist
var dist embed.FS

// policy lets a page load nothing from elsewhere, and run nothing that a record may have in it.
const policy = "default-src 'self'; img-src 'self' data:; object-src 'none'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'"

type asset struct {
	// media is empty for what is not served as it is.
	media, etag string
	plain       []byte
	packed      func() []byte
}

func readAssets() (map[string]asset, error) {
	media := map[string]string{".js": "text/javascript", ".css": "text/css", ".svg": "image/svg+xml", ".txt": "text/plain"}
	files, err := dist.ReadDir("dist")
	assets := map[string]asset{}
	for _, file := range files {
		plain, err := dist.ReadFile("dist/" + file.Name())
		if err != nil {
			return nil, err
		}
		assets[file.Name()] = asset{
			media: media[path.Ext(file.Name())], etag: fmt.Sprintf(`W/"%.8x"`, sha256.Sum256(plain)), plain: plain,
			packed: sync.OnceValue(func() []byte { return compress(plain, gzip.DefaultCompression) }),
		}
	}
	return assets, err
}

// servePage serves the one page, which tells who is logged in.
func (c *console) servePage(w http.ResponseWriter, r *http.Request) {
	id, brokers := service.Who(r), ""
	if id != nil {
		brokers = id.Brokers()
	}
	session, _ := json.Marshal(struct { // It is texts and booleans.
		service.Session
		Brokers string `json:"brokers"`
	}{c.host.Session(id), brokers})
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.Header().Set("Content-Security-Policy", policy)
	w.Header().Set("Cache-Control", "no-store")
	_, _ = w.Write(bytes.Replace(c.assets["index.html"].plain, []byte("SESSION"), []byte(html.EscapeString(string(session))), 1))
}

func (c *console) serveAsset(w http.ResponseWriter, r *http.Request) {
	a := c.assets[r.PathValue("asset")]
	if a.media == "" {
		http.NotFound(w, r)
		return
	}
	w.Header().Set("Content-Type", a.media+"; charset=utf-8")
	w.Header().Set("Cache-Control", "no-cache")
	w.Header().Set("ETag", a.etag)
	switch {
	case strings.Contains(r.Header.Get("If-None-Match"), a.etag):
		w.WriteHeader(http.StatusNotModified)
	case useGzip(w, r):
		_, _ = w.Write(a.packed())
	default:
		_, _ = w.Write(a.plain)
	}
}
