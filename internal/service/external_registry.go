package service

import (
	"io"
	"net/http"
	"strings"
)

// externalRegistry is a proxy that replaces the built-in registry if moldau.registry.url is set.
type externalRegistry struct {
	host   *Host
	client http.Client
}

// proxiedHeader marks the requests that an externalRegistry sends, so that a proxy loop can be detected.
const proxiedHeader = "Moldau-Passed-On"

func openExternalRegistry(h *Host) (Handler, error) {
	return &externalRegistry{host: h, client: http.Client{
		Timeout:   Timeout / 2,
		Transport: &http.Transport{Proxy: http.ProxyFromEnvironment, IdleConnTimeout: idleTimeout},
	}}, nil
}

func (f *externalRegistry) Close() { f.client.CloseIdleConnections() }

func (f *externalRegistry) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if err := f.proxy(w, r); err != nil {
		WriteError(w, err)
	}
}

func (f *externalRegistry) proxy(w http.ResponseWriter, r *http.Request) error {
	if err := f.host.CheckWritable(); err != nil && r.Method != http.MethodGet {
		return err
	}
	if strings.Contains(r.URL.Path+"/", "/../") {
		return Errorf(http.StatusBadRequest, "A path of the schema registry must not contain /../")
	}
	if r.Header.Get(proxiedHeader) != "" {
		return Errorf(http.StatusLoopDetected, "moldau.registry.url leads to a node that has it set too, perhaps "+
			"this node: set it to the URL of the registry itself, or remove it to use the built-in registry")
	}
	out, err := http.NewRequestWithContext(r.Context(), r.Method,
		strings.TrimSuffix(f.host.Config.RegistryURL, "/")+r.URL.RequestURI(), r.Body)
	if err != nil {
		return err
	}
	out.Header.Set(proxiedHeader, "true")
	out.ContentLength = r.ContentLength
	for _, name := range []string{"Accept", "Content-Type", "Confluent-Accept-Unknown-Properties"} {
		out.Header[name] = r.Header[name]
	}
	if c := IdentityOf(r).credentials; c.token != "" {
		out.Header.Set("Authorization", "Bearer "+c.token)
	} else if c.user != "" {
		out.SetBasicAuth(c.user, c.password)
	}
	resp, err := f.client.Do(out)
	if err != nil {
		return Errorf(http.StatusBadGateway, "The schema registry does not respond; check moldau.registry.url: %v", err)
	}
	defer resp.Body.Close()
	w.Header().Set("Content-Type", resp.Header.Get("Content-Type"))
	w.WriteHeader(resp.StatusCode)
	// Ignore a copy error. A truncated response body is invalid JSON, so the client notices the failure.
	_, _ = io.Copy(w, io.LimitReader(resp.Body, f.host.Config.MaxRequestBytes))
	return nil
}
