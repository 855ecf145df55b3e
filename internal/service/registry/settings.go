package registry

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/service"
	"moldau.dev/moldau/internal/service/registry/catalog"
)

// configResponse returns config without the fields that Confluent Platform 8 added, unless the client has declared that
// it accepts them.
func (c *call) configResponse(config catalog.Config, err error) (any, error) {
	if !c.acceptsV8Fields {
		config.Policy = ""
		config.AliasForDEKs = ""
		config.ValidateNewSchemas = nil
	}
	return config, err
}

func (c *call) showConfig() (any, error) {
	if c.flag("defaultToGlobal") || c.segment("{subject}") == "" {
		return c.configResponse(c.view.Config(c.subject), nil)
	}
	return c.configResponse(c.view.OwnConfig(c.subject))
}

func (c *call) setConfig() (any, error) {
	var changes map[string]json.RawMessage
	if err := c.decode(&changes); err != nil {
		return nil, err
	}
	return changes, c.view.Configure(c.subject, changes)
}

func (c *call) deleteConfig() (any, error) { return c.configResponse(c.view.DeleteConfig(c.subject)) }

type modeBody struct {
	Mode catalog.Mode `json:"mode"`
}

func (c *call) showMode() (any, error) {
	if c.flag("defaultToGlobal") || c.segment("{subject}") == "" {
		return modeBody{c.view.Mode(c.subject)}, nil
	}
	mode, err := c.view.OwnMode(c.subject)
	return modeBody{mode}, err
}

func (c *call) setMode() (any, error) {
	var body modeBody
	if err := c.decode(&body); err != nil {
		return nil, err
	}
	var members map[string]json.RawMessage
	if c.decode(&members) == nil && string(members["mode"]) == "null" {
		_, _ = c.view.DeleteMode(c.subject) // DeleteMode fails only if the subject has no mode of its own.
		return members, nil
	}
	mode := catalog.Mode(strings.ToUpper(string(body.Mode)))
	if mode == catalog.Import {
		// IMPORT mode lets a user choose schema IDs, which are shared between subjects. It therefore requires a
		// permission on the cluster.
		err := c.authorize("", configure)
		if err == nil && !c.flag("force") && c.view.Mode(c.subject) != mode {
			err = c.view.ClearForImport(c.subject)
		}
		if err != nil {
			return nil, err
		}
	}
	return body, c.view.SetMode(c.subject, mode)
}

func (c *call) deleteMode() (any, error) {
	if c.flag("recursive") && c.subject.Name() == "" {
		return modeBody{c.view.DeleteModes(c.subject)}, nil
	}
	mode, err := c.view.DeleteMode(c.subject)
	return modeBody{mode}, err
}

// listContexts lists the default schema context and those in which the caller may read a subject. It lists all contexts
// if the caller has the cluster permission to read their configuration.
func (c *call) listContexts() (any, error) {
	if c.query.Has("schemaId") {
		return c.contextsOfID(c.query.Get("schemaId"))
	}
	contexts := c.view.Contexts()
	if !c.identity.IsAllowed(c.ctx, kmsg.ACLResourceTypeCluster, service.ClusterName, inspect) {
		visible := map[string]bool{catalog.DefaultContext: true}
		for _, subject := range c.view.Subjects(catalog.Subject("").InContext(catalog.AnyContext), catalog.All) {
			visible[subject.Context()] = visible[subject.Context()] || c.canRead(subject)
		}
		contexts = slices.DeleteFunc(contexts, func(context string) bool { return !visible[context] })
	}
	prefix := contextName(c.query.Get("contextPrefix"))
	return page(c, slices.DeleteFunc(contexts, func(name string) bool { return !strings.HasPrefix(name, prefix) })), nil
}

// contextsOfID lists all schema contexts that contain the given schema ID or GUID. It fails if the caller may not read
// the schema in one of them. A partial list would be unsafe, because field masking uses the list to detect ambiguous
// IDs.
func (c *call) contextsOfID(text string) (any, error) {
	id, ok := parseID(text, text)
	if !ok {
		return nil, service.Errorf(http.StatusBadRequest, "The parameter schemaId must be a schema ID or a GUID")
	}
	// uses maps each schema context to one subject version with this schema ID, preferably one that the caller may
	// read.
	uses := map[string]*catalog.Version{}
	for v := range c.view.VersionsWithIDInAllContexts(id) {
		if context := v.Subject.Context(); uses[context] == nil || !c.canRead(uses[context].Subject) {
			uses[context] = v
		}
	}
	contexts := sorts.SortedKeys(uses)
	for _, context := range contexts {
		if err := c.authorizeUse(uses[context]); err != nil {
			return nil, err
		}
	}
	return page(c, contexts), nil
}

func (c *call) deleteContext() (any, error) {
	return nil, c.view.DeleteContext(contextName(c.segment("{context}")))
}

func (c *call) clusterIDs() (any, error) {
	id, err := c.host.ClusterID(c.ctx)
	return object{
		"scope": object{
			"path":     []string{},
			"clusters": object{"kafka-cluster": id, "schema-registry-cluster": "schema-registry"},
		},
	}, err
}
