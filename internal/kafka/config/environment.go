package config

import (
	"slices"
	"strings"
)

// imageVariables are environment variables of Kafka's container images and start scripts that do not map to
// configuration keys.
var imageVariables = map[string]bool{
	"KAFKA_VERSION": true, "KAFKA_HEAP_OPTS": true, "KAFKA_LOG4J_OPTS": true, "KAFKA_OPTS": true,
	"KAFKA_JMX_OPTS": true, "KAFKA_JVM_PERFORMANCE_OPTS": true, "KAFKA_GC_LOG_OPTS": true,
	"KAFKA_LOG4J_ROOT_LOGLEVEL": true, "KAFKA_LOG4J_LOGGERS": true, "KAFKA_TOOLS_LOG4J_LOGLEVEL": true,
	"KAFKA_JMX_HOSTNAME": true, "KAFKA_JMX_PORT": true, "KAFKA_HOME": true, "KAFKA_DEBUG": true,
	"KAFKA_CLUSTER_ID": true, "KAFKA_KRAFT_CLUSTER_ID": true, "KAFKA_ENABLE_KRAFT": true,
}

// clusterIDVariables are the environment variables that set the cluster ID, in increasing order of precedence.
// Bitnami's image uses KAFKA_KRAFT_CLUSTER_ID, and the official image uses CLUSTER_ID.
var clusterIDVariables = []string{"KAFKA_KRAFT_CLUSTER_ID", "KAFKA_CLUSTER_ID", "CLUSTER_ID"}

// EnvironmentKey returns the configuration key that an environment variable sets, following the official container
// image. KAFKA_LOG_DIRS sets log.dirs, as does Bitnami's KAFKA_CFG_LOG_DIRS. Two underscores stand for an underscore,
// and three for a dash. It returns false if the variable sets no key.
func EnvironmentKey(variable string) (string, bool) {
	name, ok := strings.CutPrefix(variable, "KAFKA_")
	name = strings.TrimPrefix(name, "CFG_")
	if !ok || name == "" || imageVariables[variable] {
		return "", false
	}
	name = strings.ReplaceAll(strings.ToLower(name), "_", ".")
	return strings.NewReplacer("...", "-", "..", "_").Replace(name), true
}

func (l *loader) readEnvironment() {
	// clusterIDRank is the precedence of the environment variable that has set the cluster ID, or -1 if none has.
	clusterIDRank := -1
	for _, entry := range l.src.Environ {
		variable, value, _ := strings.Cut(entry, "=")
		if i := slices.Index(clusterIDVariables, variable); i > clusterIDRank {
			l.clusterID, clusterIDRank = value, i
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
		if !known && isServiceLink(name, value) {
			// Differs from Kafka: the variables that Kubernetes sets in every pod for a service named "kafka" are
			// ignored. Kafka treats them as configuration.
			continue
		}
		l.set(name, value, originVariable+variable)
	}
	l.readSecretFiles()
}

// readSecretFiles reads the variables with which the Apache and Confluent images name key stores, trust stores and
// password files. A variable that sets the target key directly takes precedence.
func (l *loader) readSecretFiles() {
	const dir = "/etc/kafka/secrets/"
	for _, v := range []struct{ name, key string }{
		{"ssl.keystore.filename", "ssl.keystore.location"},
		{"ssl.keystore.credentials", "ssl.keystore.password"},
		{"ssl.key.credentials", "ssl.key.password"},
		{"ssl.truststore.filename", "ssl.truststore.location"},
		{"ssl.truststore.credentials", "ssl.truststore.password"},
	} {
		origin := l.origins[v.name]
		if l.explicit[v.name] == "" || !strings.HasPrefix(origin, originVariable) ||
			strings.HasPrefix(l.origins[v.key], originVariable) {
			continue
		}
		value := dir + l.explicit[v.name]
		if strings.HasSuffix(v.key, ".password") {
			text, err := l.src.ReadFile(value)
			if err != nil {
				// Do not log err. It contains the file name, which users sometimes set to the password by mistake.
				l.warn("The %s has no effect because it does not name a readable file in %s: "+
					"mount the password file there, or set %s", origin, dir, v.key)
				continue
			}
			value = javaTrim(string(text))
		}
		l.set(v.key, value, origin)
	}
}

// isServiceLink reports whether a variable was set by Kubernetes or a legacy Docker link for a service named kafka,
// such as KAFKA_PORT=tcp://10.0.0.1:9092.
func isServiceLink(name, value string) bool {
	return strings.HasPrefix(value, "tcp://") && strings.HasPrefix(name, "port") ||
		strings.HasPrefix(name, "port.") || strings.HasPrefix(name, "service.host") ||
		strings.HasPrefix(name, "service.port")
}
