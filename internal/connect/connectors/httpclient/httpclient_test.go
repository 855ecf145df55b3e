package httpclient

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestErrorHidesCredentialsThatTheServerRepeats(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		words := strings.Fields(r.Header.Get("Authorization"))
		http.Error(w, "invalid token "+words[len(words)-1], http.StatusUnauthorized)
	}))
	defer server.Close()
	client := New(Options{MaxResponse: 1 << 20})
	defer client.Close()
	for _, value := range []string{"s3cret", BasicAuth("user", "s3cret"), "Bearer " + strings.Repeat("s3cret", 100)} {
		response, err := client.Do(t.Context(), http.MethodPost, server.URL, http.Header{"Authorization": {value}}, nil)
		if err != nil {
			t.Fatal(err)
		}
		if err := response.Err(); !strings.Contains(err.Error(), `"invalid token [hidden]\n"`) {
			t.Errorf("%.20s: got %.120v", value, err)
		}
	}
}
