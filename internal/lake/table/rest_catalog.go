package table

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/apache/iceberg-go"
	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials"

	"moldau.dev/moldau/internal/kafka/tableconfig"
)

// restTimeout limits one request to an external catalog.
const restTimeout = 30 * time.Second

// RESTCatalog is a client for a catalog that implements Iceberg's REST API. The catalog writes the metadata files, and
// Moldau writes all other files. The table of a topic has the topic's name.
type RESTCatalog struct {
	settings  tableconfig.Catalog
	transport *http.Transport
	client    *http.Client
	// root is the URL below which the namespaces are. It is nil until the catalog has sent its configuration.
	root atomic.Pointer[string]
}

// NewRESTCatalog returns a client for the catalog at settings.URL. It does not use the network. The caller must call
// Close.
func NewRESTCatalog(settings tableconfig.Catalog) *RESTCatalog {
	c := &RESTCatalog{
		settings:  settings,
		transport: &http.Transport{Proxy: http.ProxyFromEnvironment, IdleConnTimeout: time.Minute},
	}
	c.client = &http.Client{Transport: c.transport, Timeout: restTimeout}
	ctx := context.WithValue(context.Background(), oauth2.HTTPClient, c.client)
	if settings.Token != "" {
		c.client = oauth2.NewClient(ctx, oauth2.StaticTokenSource(&oauth2.Token{AccessToken: settings.Token}))
	} else if settings.Credential != "" {
		id, secret, _ := strings.Cut(settings.Credential, ":")
		c.client = (&clientcredentials.Config{
			ClientID: id, ClientSecret: secret, Scopes: strings.Fields(settings.Scope),
			TokenURL: cmp.Or(settings.OAuth2URL, settings.URL+"/v1/oauth/tokens"), AuthStyle: oauth2.AuthStyleInParams,
		}).Client(ctx)
	}
	return c
}

// Close closes the idle connections.
func (c *RESTCatalog) Close() { c.transport.CloseIdleConnections() }

// object is a JSON object in a request.
type object = map[string]any

// Load implements Catalog.
func (c *RESTCatalog) Load(ctx context.Context, dir Directory, _ *Table) (*Table, error) {
	var result struct {
		Location string   `json:"metadata-location"`
		Metadata Metadata `json:"metadata"`
	}
	err := c.call(ctx, http.MethodGet, c.tablesPath()+"/"+url.PathEscape(dir.Topic), nil, &result)
	if statusOf(err) == http.StatusNotFound {
		return nil, fmt.Errorf("%w: %w", ErrNotFound, err)
	} else if err != nil {
		return nil, err
	}
	return newTable(dir, result.Location, result.Metadata)
}

// Create implements Catalog. It also creates the namespace if that is missing.
func (c *RESTCatalog) Create(
	ctx context.Context, dir Directory, schema *iceberg.Schema, properties map[string]string,
) error {
	// A new table would silently lack the rows whose records the topic no longer has.
	if old, err := (StoreCatalog{}).Load(ctx, dir, nil); err == nil {
		return fmt.Errorf("the topic already has a table in the built-in catalog: register the metadata file %s in "+
			"the external catalog as %s.%s, or delete the table's files", old.MetadataLocation, c.settings.Namespace,
			dir.Topic)
	} else if !errors.Is(err, ErrNotFound) {
		return err
	}
	all := map[string]string{"format-version": strconv.Itoa(formatVersion)}
	maps.Copy(all, properties)
	request := object{"name": dir.Topic, "location": dir.URL, "schema": schema, "properties": all}
	err := c.call(ctx, http.MethodPost, c.tablesPath(), request, nil)
	if statusOf(err) == http.StatusNotFound {
		err = c.call(ctx, http.MethodPost, "/namespaces", object{"namespace": []string{c.settings.Namespace}}, nil)
		if err == nil || errors.Is(err, ErrConflict) {
			err = c.call(ctx, http.MethodPost, c.tablesPath(), request, nil)
		}
	}
	return err
}

// Commit implements Catalog.
func (c *RESTCatalog) Commit(ctx context.Context, base *Table, change Change) error {
	const lastAdded = -1
	requirements := []object{{"type": "assert-table-uuid", "uuid": base.UUID}}
	var updates []object
	if change.Schema != nil || change.Spec != nil {
		requirements = append(requirements,
			object{"type": "assert-current-schema-id", "current-schema-id": base.CurrentSchemaID},
			object{"type": "assert-last-assigned-field-id", "last-assigned-field-id": base.LastColumnID},
			object{"type": "assert-default-spec-id", "default-spec-id": base.DefaultSpecID},
			object{"type": "assert-last-assigned-partition-id", "last-assigned-partition-id": base.LastPartitionID})
	}
	if s := change.Schema; s != nil {
		updates = append(updates,
			object{"action": "add-schema", "schema": s, "last-column-id": max(base.LastColumnID, s.HighestFieldID())},
			object{"action": "set-current-schema", "schema-id": lastAdded})
	}
	if change.Spec != nil {
		id := change.Spec.ID()
		if base.SpecByID(id) == nil {
			updates, id = append(updates, object{"action": "add-spec", "spec": change.Spec}), lastAdded
		}
		updates = append(updates, object{"action": "set-default-spec", "spec-id": id})
	}
	if s := change.snapshot; s != nil {
		var parent any // null means that the branch must not exist.
		if s.ParentID != 0 {
			parent = s.ParentID
		}
		requirements = append(requirements,
			object{"type": "assert-ref-snapshot-id", "ref": mainBranch, "snapshot-id": parent})
		updates = append(updates,
			object{"action": "add-snapshot", "snapshot": s},
			object{"action": "set-snapshot-ref", "ref-name": mainBranch, "type": "branch", "snapshot-id": s.ID},
			object{"action": "set-properties", "updates": change.properties})
	}
	for _, id := range change.expired { // Java's catalogs before Iceberg 1.9 accept only one ID in each update.
		updates = append(updates, object{"action": "remove-snapshots", "snapshot-ids": []int64{id}})
	}
	return c.call(ctx, http.MethodPost, c.tablesPath()+"/"+url.PathEscape(base.Dir.Topic),
		object{"requirements": requirements, "updates": updates}, nil)
}

func (c *RESTCatalog) tablesPath() string {
	return "/namespaces/" + url.PathEscape(c.settings.Namespace) + "/tables"
}

// call sends a request to a path below the catalog's prefix, which it first asks for if necessary.
func (c *RESTCatalog) call(ctx context.Context, method, path string, in, out any) error {
	if c.root.Load() == nil {
		target := c.settings.URL + "/v1/config"
		if c.settings.Warehouse != "" {
			target += "?warehouse=" + url.QueryEscape(c.settings.Warehouse)
		}
		var result struct{ Defaults, Overrides struct{ Prefix string } }
		if err := c.send(ctx, http.MethodGet, target, nil, &result); err != nil {
			//nolint:errorlint // The status of this response says nothing about a table.
			return fmt.Errorf("%v; check moldau.iceberg.catalog.url and moldau.iceberg.catalog.warehouse", err)
		}
		prefix := cmp.Or(result.Overrides.Prefix, result.Defaults.Prefix)
		c.root.Store(new(strings.TrimSuffix(c.settings.URL+"/v1/"+prefix, "/")))
	}
	return c.send(ctx, method, *c.root.Load()+path, in, out)
}

func (c *RESTCatalog) send(ctx context.Context, method, target string, in, out any) (err error) {
	var body []byte
	if in != nil {
		if body, err = json.Marshal(in); err != nil {
			return err
		}
	}
	req, err := http.NewRequestWithContext(ctx, method, target, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := c.client.Do(req)
	if err != nil {
		return fmt.Errorf("cannot reach the catalog: %w", err)
	}
	defer resp.Body.Close()
	if body, err = io.ReadAll(io.LimitReader(resp.Body, maxMetadataSize)); err != nil {
		return fmt.Errorf("cannot read the catalog's response: %w", err)
	}
	if resp.StatusCode >= http.StatusMultipleChoices {
		var failure struct{ Error struct{ Message string } }
		_ = json.Unmarshal(body, &failure) // A proxy may respond with something else than JSON.
		return &restError{resp.StatusCode, method + " " + req.URL.Path, cmp.Or(failure.Error.Message, resp.Status)}
	}
	if out != nil {
		if err := json.Unmarshal(body, out); err != nil {
			return fmt.Errorf("the catalog's response to %s is invalid: %w", req.URL.Path, err)
		}
	}
	return nil
}

// restError is a response with which the catalog has rejected a request.
type restError struct {
	status           int
	request, message string
}

func (e *restError) Error() string {
	text := fmt.Sprintf("the catalog has rejected %s with status %d: %.500s", e.request, e.status, e.message)
	if e.status == http.StatusUnauthorized || e.status == http.StatusForbidden {
		text += "; check moldau.iceberg.catalog.credential or moldau.iceberg.catalog.token"
	}
	return text
}

func (e *restError) Is(target error) bool {
	return target == ErrConflict && e.status == http.StatusConflict
}

func statusOf(err error) int {
	if e, ok := errors.AsType[*restError](err); ok {
		return e.status
	}
	return 0
}
