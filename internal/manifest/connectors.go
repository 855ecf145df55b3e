package manifest

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/security/masking"
)

// These are the states that a manifest can request for a connector.
const (
	running = "running"
	paused  = "paused"
	stopped = "stopped"
)

const classKey = "connector.class"

func (p *parser) connector(e entry) Connector {
	c := Connector{at: e.at}
	valid := p.mapping(e, fields{
		"name":      p.text(&c.Name),
		"state":     p.choice(&c.State, running, paused, stopped),
		"config":    func(e entry) { c.Config = p.settings(e, acceptValue) },
		"secretEnv": func(e entry) { c.SecretEnv = p.settings(e, checkVariableName) },
	})
	switch name, hasName := c.Config["name"]; {
	case !valid:
		return c
	case c.Name == "":
		p.addf(e.at, "the connector has no name")
		return c
	case hasName && name.Text != c.Name:
		p.addf(name.at, "the config of connector %s has another name: remove it", c.Name)
	case c.Config[classKey].Text == "":
		p.addf(e.at, "the config of connector %s has no %s", c.Name, classKey)
	}
	p.declare("connector "+c.Name, e.at)
	c.values = p.withSecrets("config", c.Config, c.SecretEnv)
	c.values["name"] = c.Name
	return c
}

// withSecrets returns the settings of a field together with the secrets whose environment variables are set.
func (p *parser) withSecrets(field string, settings, secretEnv Settings) map[string]string {
	values := map[string]string{}
	for key, value := range settings {
		values[key] = value.Text
	}
	for key, variable := range secretEnv {
		if _, again := settings[key]; again {
			p.addf(variable.at, "%s is in both %s and secretEnv: remove one of them", key, field)
		} else if secret := p.env.Getenv(variable.Text); secret != "" {
			values[key] = secret
		}
	}
	return values
}

func checkVariableName(key, name string) (string, error) {
	if !variableName.MatchString(name) {
		return "", fmt.Errorf("%s in secretEnv must be the name of an environment variable, without a $", key)
	}
	return name, nil
}

// connectorState describes an existing connector.
type connectorState struct {
	// config has masks in place of secrets, unless it comes from a Java worker.
	config map[string]string
	state  string
	// secrets holds the results of comparing the masked values with those of the manifest, by key.
	secrets map[string]comparison
}

// isMasked reports whether a worker has hidden all or a part of a value.
func isMasked(value string) bool { return strings.Contains(value, masking.Mask) }

// classSetting identifies a setting of a connector class. A key such as connection.url is a password only in some
// classes.
type classSetting struct{ class, key string }

// mask returns a value of a connector's configuration without its secrets. It hides the whole value if one of the
// classes declares the key as a password.
func (s *state) mask(key, value string, classes ...string) string {
	isPassword := slices.ContainsFunc(classes, func(c string) bool { return s.passwordKeys[classSetting{c, key}] })
	return masking.Value(key, value, isPassword || masking.IsSecretName(key))
}

func (d *differ) connectors() {
	declared := map[string]bool{}
	for _, c := range d.want.Connectors {
		declared[c.Name] = true
		d.connector(c)
	}
	if !d.prunes(Connectors) {
		return
	}
	for _, name := range sorts.SortedKeys(d.have.connectors) {
		if !declared[name] {
			d.plan(Change{
				Action: Delete, Kind: Connectors, Resource: "connector " + name,
				Details: []Detail{removed(classKey, d.have.connectors[name].config[classKey])},
				phase:   deleteWorkPhase, op: deleteConnector(name),
			})
		}
	}
}

func (d *differ) connector(c Connector) {
	change := Change{Action: Update, Kind: Connectors, Resource: "connector " + c.Name, at: c.at, phase: connectorPhase}
	have := d.have.connectors[c.Name]
	if have == nil {
		change.Action = Create
		have = &connectorState{config: map[string]string{"name": c.Name}}
	}
	c.values = maps.Clone(c.values)
	if !d.keepUnsetSecrets(change.Resource, c.SecretEnv, c.values, have.config) {
		return
	}
	change.Details = d.connectorConfig(c, have)
	var steps sequence
	if change.Action == Create || len(change.Details) > 0 {
		steps = sequence{storeConnector{c, change.Action == Create, d.canValidate(c)}}
	}
	switch setState := (setConnectorState{c.Name, c.State}); {
	case c.State == "" || c.State == have.state:
	case change.Action == Create:
		change.Details = append(change.Details, added("state", c.State))
	default:
		change.Details = append(change.Details, changed("state", have.state, c.State))
		// The tasks must neither resume with the old configuration, nor start with the new one before they pause.
		steps = append(steps, setState)
		if c.State != running {
			slices.Reverse(steps)
		}
	}
	change.op = steps
	if len(steps) > 0 {
		d.plan(change)
	}
}

// canValidate reports whether the worker can validate a connector before the earlier changes have been made. It checks
// that the caller may read the topics of a sink, which may depend on new ACLs.
func (d *differ) canValidate(c Connector) bool {
	isSink := c.values["topics"] != "" || c.values["topics.regex"] != ""
	if isSink && slices.ContainsFunc(d.Changes, func(change Change) bool { return change.phase == addACLPhase }) {
		d.warnf("connector %s is validated only after the new ACLs have been created", c.Name)
		return false
	}
	return true
}

// keepUnsetSecrets adds to values the existing value of each secret whose environment variable is not set. The cluster
// replaces a masked value with the stored one. The result is false if a secret has no existing value.
func (d *differ) keepUnsetSecrets(resource string, secretEnv Settings, values, have map[string]string) bool {
	complete := true
	for _, key := range sorts.SortedKeys(secretEnv) {
		variable := secretEnv[key]
		switch old, exists := have[key]; {
		case values[key] != "":
		case exists:
			values[key] = old
			d.warnf("%s keeps its %s, because the environment variable %s is not set",
				resource, key, variable.Text)
		default:
			complete = false
			d.addf(variable.at, "%s has no value for %s", resource, key)
			d.hint("set the environment variable %s", variable.Text)
		}
	}
	return complete
}

// connectorConfig returns the differences between two configurations, without their secrets.
func (d *differ) connectorConfig(c Connector, have *connectorState) (details []Detail) {
	show := func(key, value string) string {
		if _, isSecret := c.SecretEnv[key]; isSecret || have.config[key] == masking.Mask {
			return masking.Value(key, value, true)
		}
		return d.have.mask(key, value, have.config[classKey], c.values[classKey])
	}
	for _, key := range sorts.SortedKeys(c.values) {
		value := c.values[key]
		switch old, exists := have.config[key]; {
		case !exists:
			details = append(details, added(key, show(key, value)))
		case old == value || have.secrets[key] == samePassword:
		case have.secrets[key] == notCompared && isMasked(old) && old == masking.Value(key, value, old == masking.Mask):
			d.warnf("%s of connector %s cannot be compared, because you may not change it", key, c.Name)
		case show(key, old) == show(key, value):
			details = append(details, changed(key, show(key, old), "(new)"))
		default:
			details = append(details, changed(key, show(key, old), show(key, value)))
		}
	}
	for _, key := range sorts.SortedKeys(have.config) {
		if _, declared := c.values[key]; !declared {
			details = append(details, removed(key, show(key, have.config[key])))
		}
	}
	return details
}

func (e *exporter) connectors() {
	e.manifest.Connectors = List[Connector]{}
	variables := variableNames{}
	for _, name := range sorts.SortedKeys(e.have.connectors) {
		have := e.have.connectors[name]
		c := Connector{Name: name, State: have.state, Config: Settings{}, SecretEnv: Settings{}}
		for _, key := range sorts.SortedKeys(have.config) {
			if value := e.have.mask(key, have.config[key], have.config[classKey]); isMasked(value) {
				c.SecretEnv[key] = Value{Text: variables.assign("CONNECTOR_", name+"\n"+key)}
			} else if key != "name" {
				c.Config[key] = Value{Text: value}
			}
		}
		e.manifest.Connectors = append(e.manifest.Connectors, c)
	}
}
