package servicetest

import "net/http"

// Client is the HTTP client for tests. Parallel tests cannot use http.DefaultClient, because closing any
// httptest.Server closes the connections of the default transport, even one that a request is about to use.
var Client = &http.Client{Transport: &http.Transport{}}
