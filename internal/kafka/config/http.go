package config

import (
	"net/url"
	"path"
	"slices"
	"strings"
	"time"
)

// httpKeys are the keys of schema registry, REST proxy and console.
var httpKeys = []Key{
	{
		Name: "moldau.registry.listener", Type: String, Default: "localhost:8081", Valid: hostPortText{}, Importance: Medium, Own: true,
		Doc: "The schema registry's own port, as host:port; empty for none. It is also served under /registry/ of moldau.http.listener. If that is empty or has port 0, so does this by default.",
	},
	{
		Name: "moldau.rest.listener", Type: String, Default: "localhost:8082", Valid: hostPortText{}, Importance: Medium, Own: true,
		Doc: "The REST proxy's own port, as host:port; empty for none. It is also served under /rest/ of moldau.http.listener. If that is empty or has port 0, so does this by default.",
	},
	{
		Name: "moldau.console.enable", Type: Boolean, Default: true, Importance: Medium, Own: true,
		Doc: "Whether moldau.http.listener serves the console, /registry/ and /rest/. Without them it has only health and metrics. " +
			"Unless this is set, it does so only if its host is localhost or a loopback address.",
	},
	{
		Name: "moldau.registry.url", Type: String, Default: "", Valid: httpURL, Importance: Low, Own: true,
		Doc: "A schema registry elsewhere, which is then asked in place of the built-in one, with the user's credentials. Set it while another registry writes _schemas. moldau.registry.listener is then empty by default.",
	},
	{
		Name: "moldau.http.kafka.listener", Type: String, Default: "", Importance: Medium, Own: true,
		Doc: "The name of the listener by which users of registry, REST proxy and console reach the cluster: they log in if it has SASL, else they are User:ANONYMOUS. " +
			"By default it is the most strictly secured one, and HTTP lets nobody in whom that would keep out.",
	},
	{
		Name: "moldau.http.ssl.enable", Type: Boolean, Default: false, Importance: Medium, Own: true,
		Doc: "Whether all HTTP ports speak HTTPS, with the key store of listener.name.http.ssl.*, or else of ssl.*.",
	},
	{
		Name: "moldau.http.allowed.hosts", Type: List, Default: []string{}, Importance: Medium, Own: true,
		Doc: "Names by which browsers may call the HTTP ports, beside addresses, localhost and the hosts of the listeners. Others are refused, against DNS rebinding. *.example.com stands for all of a domain.",
	},
	{
		Name: "moldau.http.allowed.origins", Type: List, Default: []string{}, Valid: httpOrigins, Importance: Low, Own: true,
		Doc: "Origins, such as https://shop.example.com, whose pages may use registry and REST proxy (CORS); * is every page of the web. Cookies do not count for them.",
	},
	{
		Name: "moldau.http.read.only", Type: Boolean, Default: false, Importance: Medium, Own: true,
		Doc: "Whether registry, REST proxy and console refuse every change, whoever asks.",
	},
	{
		Name: "moldau.http.masked.fields", Type: List, Default: []string{}, Valid: httpMasks, Importance: Medium, Own: true,
		Doc: "What is hidden in records that are read over HTTP, each as topic:field, such as payments*:value.card.number, *:headers.token or users:key. In a field * is any name, and ** any depth.",
	},
	{
		Name: "moldau.http.unmasked.users", Type: List, Default: []string{}, Importance: Low, Own: true,
		Doc: "Principals, such as User:auditor, to whom moldau.http.masked.fields does not apply.",
	},
	{
		Name: "moldau.http.read.bytes.per.second", Type: Long, Default: int64(512 << 20), Valid: atLeast(1024), Importance: Low, Own: true,
		Doc: "How many bytes of records all reads and searches over HTTP together may go through in a second on this node. Each user's own quotas hold as well.",
	},
	{
		Name: "moldau.http.max.request.bytes", Type: Int, Default: int32(16 << 20), Valid: atLeast(1024), Importance: Low, Own: true,
		Doc: "The size in bytes of the largest body of an HTTP request, and of one record in a stream of them.",
	},
	{
		Name: "moldau.http.oidc.issuer", Type: String, Default: "", Valid: httpURL, Importance: Low, Own: true,
		Doc: "The OpenID provider to which the console sends people to log in. Its access tokens must be those that the listener takes by OAUTHBEARER.",
	},
	{
		Name: "moldau.http.oidc.client.id", Type: String, Default: "moldau", Importance: Low, Own: true,
		Doc: "The console's name at the OpenID provider.",
	},
	{
		Name: "moldau.http.oidc.client.secret", Type: Password, Importance: Low, Own: true,
		Doc: "The console's secret at the OpenID provider; none for a public client.",
	},
	{
		Name: "moldau.http.oidc.scopes", Type: List, Default: []string{"openid"}, Importance: Low, Own: true,
		Doc: "The scopes that the console asks the OpenID provider for.",
	},
	{
		Name: "moldau.rest.consumer.instance.timeout.ms", Type: Int, Default: int32(300_000), Valid: atLeast(1), Importance: Low, Own: true,
		Doc: "After how many milliseconds without a request a consumer instance of the REST proxy is closed.",
	},
}

// HTTP is the configuration of schema registry, REST proxy and console. A field is named for its
// key, which is under moldau.http. unless the name tells otherwise.
type HTTP struct {
	// ServiceListeners maps the key of each service's own port, such as moldau.rest.listener, to its host:port. An
	// empty address means that the service has no port of its own.
	ServiceListeners             map[string]string
	ConsoleEnable                bool
	RegistryURL                  string
	KafkaListener                string
	SSLEnable                    bool
	AllowedHosts, AllowedOrigins []string
	ReadOnly                     bool
	MaskedFields                 []MaskedField
	UnmaskedUsers                []string
	ReadBytesPerSecond           int64
	MaxRequestBytes              int64

	OIDCIssuer, OIDCClientID, OIDCClientSecret string
	OIDCScopes                                 []string

	ConsumerInstanceTimeout time.Duration
}

// MaskedField is one entry of moldau.http.masked.fields.
type MaskedField struct {
	// Topics is a pattern of path.Match.
	Topics string
	// Path begins with key, value or headers. Of headers, the rest is one name.
	Path []string
}

func httpSettings(v values, raw map[string]string) HTTP {
	// Who wants no port of the node, or any free one, does not want two fixed ones.
	port := func(key string) string {
		switch _, set := raw[key]; {
		case !set && v.text("moldau.http.listener") == "":
			return ""
		case !set && key == "moldau.registry.listener" && v.text("moldau.registry.url") != "":
			return "" // That registry may be on this machine, and want the port.
		case !set && strings.HasSuffix(v.text("moldau.http.listener"), ":0"):
			return "localhost:0"
		}
		return v.text(key)
	}
	// Who opens the port for Prometheus does not mean to open the records.
	host, _, _ := ParseHostPort(v.text("moldau.http.listener"))
	_, chosen := raw["moldau.console.enable"]
	h := HTTP{
		ServiceListeners:        map[string]string{},
		ConsoleEnable:           v.bool("moldau.console.enable") && (chosen || isLoopback(host)),
		RegistryURL:             v.text("moldau.registry.url"),
		KafkaListener:           strings.ToUpper(v.text("moldau.http.kafka.listener")),
		SSLEnable:               v.bool("moldau.http.ssl.enable"),
		AllowedHosts:            v.list("moldau.http.allowed.hosts"),
		AllowedOrigins:          v.list("moldau.http.allowed.origins"),
		ReadOnly:                v.bool("moldau.http.read.only"),
		UnmaskedUsers:           v.list("moldau.http.unmasked.users"),
		ReadBytesPerSecond:      v.int64("moldau.http.read.bytes.per.second"),
		MaxRequestBytes:         int64(v.int("moldau.http.max.request.bytes")),
		OIDCIssuer:              v.text("moldau.http.oidc.issuer"),
		OIDCClientID:            v.text("moldau.http.oidc.client.id"),
		OIDCClientSecret:        v.text("moldau.http.oidc.client.secret"),
		OIDCScopes:              v.list("moldau.http.oidc.scopes"),
		ConsumerInstanceTimeout: v.duration("moldau.rest.consumer.instance.timeout.ms", time.Millisecond),
	}
	for _, key := range httpKeys {
		if _, isListener := key.Valid.(hostPortText); isListener {
			h.ServiceListeners[key.Name] = port(key.Name)
		}
	}
	for _, text := range v.list("moldau.http.masked.fields") {
		field, _ := parseMaskedField(text) // The key's validator has seen it.
		h.MaskedFields = append(h.MaskedFields, field)
	}
	return h
}

func parseMaskedField(text string) (MaskedField, bool) {
	topics, field, _ := strings.Cut(text, ":")
	m := MaskedField{Topics: topics, Path: strings.Split(field, ".")}
	if m.Path[0] == "headers" {
		m.Path = strings.SplitN(field, ".", 2)
	}
	_, err := path.Match(topics, "")
	return m, err == nil && topics != "" && !slices.Contains(m.Path, "") && slices.Contains([]string{"key", "value", "headers"}, m.Path[0])
}

// textForm allows texts of one form, alone or in a list, and the empty text.
type textForm struct {
	name, example string
	fits          func(string) bool
}

var (
	httpURL = textForm{"a URL", "https://example.com/path", func(s string) bool {
		u, err := url.Parse(s)
		return err == nil && (u.Scheme == "http" || u.Scheme == "https") && u.Host != "" && u.User == nil
	}}
	httpOrigins = textForm{"scheme://host[:port] or *", "https://example.com", func(s string) bool {
		u, err := url.Parse(s)
		return s == "*" || err == nil && u.Host != "" && s == u.Scheme+"://"+u.Host
	}}
	httpMasks = textForm{"topic:field", "payments:value.card.number", func(s string) bool {
		_, ok := parseMaskedField(s)
		return ok
	}}
)

func (f textForm) Check(name string, value any) error {
	texts, _ := value.([]string)
	if s, _ := value.(string); s != "" {
		texts = []string{s}
	}
	for _, s := range texts {
		if !f.fits(s) {
			return valueError(name, s, "Expected "+f.name+", for instance "+f.example)
		}
	}
	return nil
}

func (f textForm) String() string { return f.name }
