// Package console serves the web console: its pages, which are built from internal/service/console/ui, and /api/v1,
// which feeds them.
//
// It has no logic of its own about a cluster. A request runs a command of internal/cli/admin, with the
// client of whoever is logged in, and gets what `--output json` prints: so the command that a page shows
// beside an action is the one that is run, and ACLs, quotas and audit hold as for any client. Only the
// long lists come from a survey that is kept for some seconds, for each user apart. Records and schemas
// the pages take from the REST proxy and the registry.
//
// What always holds: only commands and flags of the table in commands.go run, none of which reaches a
// file, the environment or another cluster; a GET changes nothing; nothing runs while nobody looks.
package console

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"net/http"
	"strings"

	"moldau.dev/moldau/internal/base/fair"
	"moldau.dev/moldau/internal/service"
)

// maxOperations bounds the commands that run at once; more wait.
const maxOperations = 16

type console struct {
	http.ServeMux
	host           *service.Host
	assets         map[string]asset
	operations     map[string]operation
	operationSlots *fair.Pool
	snapshots      snapshotCache
}

// Open returns the console of a host.
func Open(h *service.Host) (service.Handler, error) {
	assets, err := readAssets()
	if err != nil {
		return nil, err
	}
	c := &console{host: h, assets: assets, operations: operations()}
	c.operationSlots = fair.NewPool(fair.Limit{Name: "console commands", Size: maxOperations, Revocable: true})
	c.snapshots.slots = fair.NewPool(fair.Limit{Name: "console snapshots", Size: maxConcurrentSnapshots})
	c.HandleFunc("GET /{$}", c.servePage)
	c.HandleFunc("GET /{asset}", c.serveAsset)
	c.HandleFunc("GET /api/v1/overview", c.fromSnapshot((*view).overviewPage))
	c.HandleFunc("GET /api/v1/brokers", c.fromSnapshot((*view).brokersPage))
	c.HandleFunc("GET /api/v1/topics", c.fromSnapshot((*view).topicsPage))
	c.HandleFunc("GET /api/v1/groups", c.fromSnapshot((*view).groupsPage))
	c.HandleFunc("GET /api/v1/{noun}/{verb}", api(c.serveOperation))
	c.HandleFunc("POST /api/v1/{noun}/{verb}", api(c.serveOperation))
	return c, nil
}

// Close implements service.Handler.
func (c *console) Close() { c.snapshots.running.Wait() }

// api makes a handler for those who are logged in.
func api(serve func(*http.Request, *service.Identity) (any, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "no-store")
		id := service.Who(r)
		if id == nil {
			service.WriteError(w, service.ErrLogin)
			return
		}
		var body []byte
		answer, err := serve(r, id)
		if err == nil {
			body, err = json.Marshal(answer)
		}
		if err != nil {
			service.WriteError(w, err)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		if len(body) > onePacket && useGzip(w, r) {
			body = compress(body, gzip.BestSpeed)
		}
		_, _ = w.Write(body) // Whoever asked is gone otherwise.
	}
}

// onePacket is the size in bytes up to which compression gains nothing.
const onePacket = 1400

// useGzip announces gzip if the client takes it.
func useGzip(w http.ResponseWriter, r *http.Request) bool {
	w.Header().Add("Vary", "Accept-Encoding")
	takes := strings.Contains(r.Header.Get("Accept-Encoding"), "gzip")
	if takes {
		w.Header().Set("Content-Encoding", "gzip")
	}
	return takes
}

// compress cannot fail with a valid level: it writes to memory.
func compress(plain []byte, level int) []byte {
	var packed bytes.Buffer
	z, _ := gzip.NewWriterLevel(&packed, level)
	_, _ = z.Write(plain)
	_ = z.Close()
	return packed.Bytes()
}
