package httpgateway

import (
	"cmp"
	"net/http"
	"net/http/pprof"
	"net/url"
	"runtime"
	"time"

	"moldau.dev/moldau/internal/base/locked"
)

// profileHandlers returns the handlers of the paths below /debug/pprof/.
func profileHandlers() map[string]http.HandlerFunc {
	return map[string]http.HandlerFunc{
		"": pprof.Index, "profile": pprof.Profile, "symbol": pprof.Symbol, "trace": pprof.Trace,
		"mutex": func(w http.ResponseWriter, r *http.Request) {
			serveWaitProfile(w, r, "mutex", func() (stop func()) {
				before := runtime.SetMutexProfileFraction(1)
				return func() { runtime.SetMutexProfileFraction(before) }
			})
		},
		"block": func(w http.ResponseWriter, r *http.Request) {
			serveWaitProfile(w, r, "block", func() (stop func()) {
				runtime.SetBlockProfileRate(int(10 * time.Microsecond)) // The runtime samples shorter waits.
				return func() { runtime.SetBlockProfileRate(0) }
			})
		},
	}
}

// runningProfiles is the set of the names of the profiles that are being recorded. It is global because the sampling
// rates apply to the whole process.
var runningProfiles locked.Map[string, bool]

// serveWaitProfile serves the mutex or the block profile. Sampling slows down every wait, so it is on only for the
// duration of the request. As for the CPU profile, the parameter seconds is that duration, and defaults to 30.
func serveWaitProfile(w http.ResponseWriter, r *http.Request, name string, start func() (stop func())) {
	if _, running := runningProfiles.LoadOrStore(name, true); running {
		http.Error(w, "another "+name+" profile is being recorded; retry when it has ended", http.StatusConflict)
		return
	}
	defer runningProfiles.Delete(name)
	defer start()()
	r = r.Clone(r.Context())
	r.Form = url.Values{"seconds": {cmp.Or(r.FormValue("seconds"), "30")}}
	pprof.Handler(name).ServeHTTP(w, r)
}
