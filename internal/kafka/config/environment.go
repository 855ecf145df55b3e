package config

import (
	"slices"
	"strings"
)

// imageVariables belong to Kafka's container images and start scripts; they
// are no configuration of the node.
var imageVariables = map[string]bool{
	"KAFKA_VERSION": true, "KAFKA_HEAP_OPTS": true, "KAFKA_LOG4J_OPTS": true, "KAFKA_OPTS": true,
	"KAFKA_JMX_OPTS": true, "KAFKA_JVM_PERFORMANCE_OPTS": true, "KAFKA_GC_LOG_OPTS": true,
	"KAFKA_LOG4J_ROOT_LOGLEVEL": true, "KAFKA_LOG4J_LOGGERS": true, "KAFKA_TOOLS_LOG4J_LOGLEVEL": true,
	"KAFKA_JMX_HOSTNAME": true, "KAFKA_JMX_PORT": true, "KAFKA_HOME": true, "KAFKA_DEBUG": true,
	"KAFKA_CLUSTER_ID": true, "KAFKA_KRAFT_CLUSTER_ID": true, "KAFKA_ENABLE_KRAFT": true,
}

// clusterIDVariables name the cluster's id, the strongest last: KAFKA_KRAFT_CLUSTER_ID in
// Bitnami's container image, CLUSTER_ID in the official one.
var clusterIDVariables = []string{"KAFKA_KRAFT_CLUSTER_ID", "KAFKA_CLUSTER_ID", "CLUSTER_ID"}

// EnvironmentKey returns the configuration key that a variable of the official
// container image sets: KAFKA_LOG_DIRS is log.dirs; two underscores stand for
// one, three for a dash. In Bitnami's image it is KAFKA_CFG_LOG_DIRS. Not ok is a
// variable that sets none.
func EnvironmentKey(variable string) (string, bool) {
	name, ok := strings.CutPrefix(variable, "KAFKA_")
	name = strings.TrimPrefix(name, "CFG_")
	if !ok || name == "" || imageVariables[variable] {
		return "", false
	}
	name = strings.ReplaceAll(strings.ToLower(name), "_", ".")
	return strings.NewReplacer("...", "-", "..", "_").Replace(name), true
}

func (l *loader) environment() {
	named := -1 // The variable that the cluster's id is from.
	for _, entry := range l.src.Environ {
		variable, value, _ := strings.Cut(entry, "=")
		if i := slices.Index(clusterIDVariables, variable); i > named {
			l.clusterID, named = value, i
		}
		if variable == "KAFKA_OPTS" {
			for name, file := range javaProperties(value) {
				l.set(name, file, originVariable+variable)
			}
		}
		name, ok := EnvironmentKey(variable)
		if !ok {
			continue
		}
		_, known := brokerDef.Lookup(name)
		if !known && serviceLink(name, value) {
			// Differs from Kafka: it takes the variables of a service that is
			// named "kafka", which Kubernetes sets in every pod, for configuration.
			continue
		}
		l.set(name, value, originVariable+variable)
	}
	l.secretFiles()
}

// secretFiles reads the variables by which the images of Apache and Confluent name stores, and
// files with their passwords. A variable for the key itself goes first.
func (l *loader) secretFiles() {
	const folder = "/etc/kafka/secrets/"
	for _, v := range []struct{ name, key string }{
		{"ssl.keystore.filename", "ssl.keystore.location"},
		{"ssl.keystore.credentials", "ssl.keystore.password"},
		{"ssl.key.credentials", "ssl.key.password"},
		{"ssl.truststore.filename", "ssl.truststore.location"},
		{"ssl.truststore.credentials", "ssl.truststore.password"},
	} {
		origin := l.origins[v.name]
		if l.explicit[v.name] == "" || !strings.HasPrefix(origin, originVariable) || strings.HasPrefix(l.origins[v.key], originVariable) {
			continue
		}
		value := folder + l.explicit[v.name]
		if strings.HasSuffix(v.key, ".password") {
			text, err := l.src.ReadFile(value)
			if err != nil { // It has the file's name, where people put the password by mistake.
				l.warn("The %s names no readable file in %s and has no effect: mount the file with the password there, or set %s", origin, folder, v.key)
				continue
			}
			value = javaTrim(string(text))
		}
		l.set(v.key, value, origin)
	}
}

// serviceLink tells variables by which Kubernetes and old Docker links
// announce a service named kafka (KAFKA_PORT=tcp://10.0.0.1:9092 and the like).
func serviceLink(name, value string) bool {
	return strings.HasPrefix(value, "tcp://") && strings.HasPrefix(name, "port") ||
		strings.HasPrefix(name, "port.") || strings.HasPrefix(name, "service.host") || strings.HasPrefix(name, "service.port")
}
