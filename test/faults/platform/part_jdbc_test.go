//go:build e2e

package platform

import "context"

// startJDBCSinks copies orders and stock to another database. The copy of the orders has no key, so it shows each
// record that is written twice.
func startJDBCSinks(p *platform) {
	p.source.exec("CREATE ROLE reporter LOGIN PASSWORD 'reporter-secret'")
	p.source.exec("CREATE DATABASE reports OWNER reporter")
	p.startJDBCSink("orders", settings{"insert.mode": "insert", "primary.key.mode": "none"})
	p.startJDBCSink("stock", settings{
		"insert.mode": "upsert", "primary.key.mode": "record_key", "primary.key.fields": "id", "delete.enabled": "true",
	})
}

func (p *platform) startJDBCSink(table string, config settings) {
	config["connector.class"] = "io.debezium.connector.jdbc.JdbcSinkConnector"
	config["connection.url"] = "jdbc:postgresql://" + p.source.Addr + "/reports"
	config["connection.username"], config["connection.password"] = "reporter", "reporter-secret"
	config["topics"], config["collection.name.format"], config["schema.evolution"] = topicOf(table), table, "basic"
	p.cluster.createConnector("jdbc-"+table, sinkSettings(config))
	read := func(ctx context.Context) (rows, error) {
		records, err := p.source.query(ctx, "reports", "SELECT to_jsonb(t) FROM "+table+" t")
		return byID(records), err
	}
	p.outputs = append(p.outputs, tableCopy("JDBC table "+table, table, read))
}
