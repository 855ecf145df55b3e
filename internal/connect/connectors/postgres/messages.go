package postgres

import (
	"bytes"
	"time"

	"github.com/jackc/pglogrepl"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/connect/connectors/debezium"
)

// messageSchemas holds the schemas of the events for pg_logical_emit_message.
type messageSchemas struct {
	key, value, message *connect.Schema
	encode              func([]byte) any
}

func newMessageSchemas(s *source) (m messageSchemas) {
	const name = "io.debezium.connector.postgresql.Message"
	content, encode := s.config.Binary()
	prefix := debezium.Optional("prefix", connect.TypeString)
	m.key, m.encode = debezium.StructSchema(name+"Key", 1, prefix), encode
	m.message = debezium.StructSchema(name, 1, prefix, connect.Field{Name: "content", Schema: content.AsOptional()})
	m.value = debezium.StructSchema(
		name+"Value", 1, debezium.Required("op", connect.TypeString), debezium.Optional("ts_ms", connect.TypeInt64),
		connect.Field{Name: "source", Schema: s.emitter.SourceSchema},
		connect.Field{
			Name:   "transaction",
			Schema: s.emitter.BlockSchema,
		},
		connect.Field{Name: "message", Schema: m.message},
	)
	return m
}

func (d *decoder) message(m *pglogrepl.LogicalDecodingMessage) error {
	if m.Transactional {
		d.advance(kindMessage, m.LSN)
	} else {
		d.position = position{committed: m.LSN, kind: kindMessage, lsn: m.LSN, time: time.Now()}
		d.lastCommit, d.xid = m.LSN, nil
	}
	isSelected, err := d.prefixes.Selects(m.Prefix)
	if isSelected {
		d.emit(func() {
			message := connect.NewStruct(d.messages.message, m.Prefix, d.messages.encode(bytes.Clone(m.Content)))
			d.emitter.Add(connect.Record{
				Topic: d.config.Prefix + ".message",
				Key:   debezium.Data(connect.NewStruct(d.messages.key, m.Prefix)),
				Value: debezium.Data(
					connect.NewStruct(d.messages.value, "m", time.Now().UnixMilli(), d.sourceOf("", ""),
						d.emitter.CountEvent("LOGICAL_DECODING_MESSAGE"), message),
				),
			})
		})
	}
	return err
}
