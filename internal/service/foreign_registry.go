package service

import (
	"io"
	"net/http"
	"strings"
)

// foreignRegistry stands in for the built-in registry where moldau.registry.url names another.
type foreignRegistry struct {
	host   *Host
	client http.Client
}

// passedOn is the header of a request that a foreignRegistry has sent.
const passedOn = "Moldau-Passed-On"

func openForeignRegistry(h *Host) (Handler, error) {
	return &foreignRegistry{host: h, client: http.Client{
		Timeout: Timeout / 2, Transport: &http.Transport{Proxy: http.ProxyFromEnvironment, IdleConnTimeout: idleTimeout},
	}}, nil
}

func (f *foreignRegistry) Close() { f.client.CloseIdleConnections() }

func (f *foreignRegistry) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if err := f.ask(w, r); err != nil {
		WriteError(w, err)
	}
}

func (f *foreignRegistry) ask(w http.ResponseWriter, r *http.Request) error {
	if err := f.host.Writable(); err != nil && r.Method != http.MethodGet {
		return err
	}
	if strings.Contains(r.URL.Path+"/", "/../") {
		return Errorf(http.StatusBadRequest, "A path of the registry has no /../")
	}
	if r.Header.Get(passedOn) != "" {
		return Errorf(http.StatusLoopDetected, "moldau.registry.url leads to a node that has it set too, perhaps the same: name the registry itself, or remove it for the built-in one")
	}
	out, err := http.NewRequestWithContext(r.Context(), r.Method, strings.TrimSuffix(f.host.Config.RegistryURL, "/")+r.URL.RequestURI(), r.Body)
	if err != nil {
		return err
	}
	out.Header.Set(passedOn, "true")
	out.ContentLength = r.ContentLength
	for _, name := range []string{"Accept", "Content-Type", "Confluent-Accept-Unknown-Properties"} {
		out.Header[name] = r.Header[name]
	}
	if c := Who(r).credentials; c.token != "" {
		out.Header.Set("Authorization", "Bearer "+c.token)
	} else if c.user != "" {
		out.SetBasicAuth(c.user, c.password)
	}
	resp, err := f.client.Do(out)
	if err != nil {
		return Errorf(http.StatusBadGateway, "The schema registry does not answer; check moldau.registry.url: %v", err)
	}
	defer resp.Body.Close()
	w.Header().Set("Content-Type", resp.Header.Get("Content-Type"))
	w.WriteHeader(resp.StatusCode)
	_, _ = io.Copy(w, io.LimitReader(resp.Body, f.host.Config.MaxRequestBytes)) // What is cut off is no JSON.
	return nil
}
