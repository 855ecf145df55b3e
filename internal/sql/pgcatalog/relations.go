package pgcatalog

import (
	"slices"

	"moldau.dev/moldau/internal/sql/catalog"
)

// relationCatalogs returns the catalogs that describe streams and tables.
func relationCatalogs() []definition {
	return []definition{
		{"pg_class", pgClassOID, `oid:oid relname relnamespace:oid reltype:oid reloftype:oid relowner:oid relam:oid
			relfilenode:oid reltablespace:oid relpages:int4 reltuples:float4 reltoastrelid:oid relhasindex:bool
			relisshared:bool relpersistence relkind relnatts:int2 relchecks:int2 relhasrules:bool relhastriggers:bool
			relhassubclass:bool relrowsecurity:bool relforcerowsecurity:bool relispopulated:bool relreplident
			relispartition:bool relacl:text[] reloptions:text[] relpartbound`, forClasses(classRows)},
		{"pg_attribute", 1249, `attrelid:oid attname atttypid:oid attstattarget:int4 attlen:int2 attnum:int2
			attndims:int4 atttypmod:int4 attstorage attcompression attnotnull:bool atthasdef:bool attidentity
			attgenerated attisdropped:bool attislocal:bool attinhcount:int4 attcollation:oid attacl:text[]
			attoptions:text[] attfdwoptions:text[]`, forClasses(attributeRows)},
		{"pg_index", 2610, `indexrelid:oid indrelid:oid indnatts:int2 indnkeyatts:int2 indisunique:bool
			indnullsnotdistinct:bool indisprimary:bool indisexclusion:bool indisclustered:bool indisvalid:bool
			indimmediate:bool indisready:bool indisreplident:bool indkey:int2[] indclass:oid[] indoption:int2[]
			indexprs indpred`, forPrimaryKeys(indexRows)},
		{"pg_constraint", 2606, `oid:oid conname connamespace:oid contype condeferrable:bool condeferred:bool
			convalidated:bool conrelid:oid contypid:oid conindid:oid conparentid:oid confrelid:oid confupdtype
			confdeltype confmatchtype conislocal:bool coninhcount:int4 connoinherit:bool conkey:int2[] confkey:int2[]
			conbin`, forPrimaryKeys(constraintRows)},
		{"pg_description", 2609, `objoid:oid classoid:oid objsubid:int4 description`, forClasses(descriptionRows)},
		{"pg_tables", 12001, `schemaname tablename tableowner tablespace hasindexes:bool hasrules:bool
			hastriggers:bool rowsecurity:bool`, forClasses(tableRows)},
		{"pg_stat_user_tables", 12007, `relid:oid schemaname relname n_live_tup:int8`, forClasses(statisticsRows)},
	}
}

// classRows shows a stream as an ordinary table too, because many tools list nothing else. The access method tells
// streams and tables apart.
func classRows(c *class, add func(record)) {
	row := record{
		"oid": c.oid, "relname": c.name, "relnamespace": schemaOID(c.schema), "relowner": ownerOID,
		"relam": tableMethodOID, "reltuples": -1.0, "relhasindex": c.hasPrimaryKey(), "relpersistence": "p",
		"relkind": "r", "relnatts": int32(len(c.columns)), "relispopulated": true, "relreplident": "d",
	}
	if c.source != nil && c.source.Kind == catalog.Stream {
		row["relam"] = streamMethodOID
	}
	add(row)
	if c.hasPrimaryKey() {
		row["oid"], row["relname"], row["relkind"] = c.keyOID(), c.keyName(), "i"
		row["relhasindex"], row["relnatts"] = false, int32(len(c.primaryKey))
		add(row)
	}
}

func attributeRows(c *class, add func(record)) {
	for i, column := range c.columns {
		t, number := TypeOf(column.Type), int32(i+1)
		row := record{
			"attrelid": c.oid, "attname": column.Name, "atttypid": int64(t.OID), "attstattarget": int32(-1),
			"attlen": int32(t.Size), "attnum": number, "atttypmod": Modifier(column.Type), "attstorage": "p",
			"attcompression": "", "attnotnull": c.isNotNull(number), "attidentity": "", "attgenerated": "",
			"attislocal": true,
		}
		if t.Elem != nil {
			row["attndims"] = int32(1)
		}
		add(row)
		if c.isNotNull(number) {
			row["attrelid"] = c.keyOID()
			add(row)
		}
	}
}

func (c *class) isNotNull(number int32) bool { return slices.Contains(c.primaryKey, number) }

func (c *class) keyArray() []any {
	numbers := make([]any, len(c.primaryKey))
	for i, number := range c.primaryKey {
		numbers[i] = number
	}
	return numbers
}

func indexRows(c *class, add func(record)) {
	n := int32(len(c.primaryKey))
	add(record{
		"indexrelid": c.keyOID(), "indrelid": c.oid, "indnatts": n, "indnkeyatts": n, "indisunique": true,
		"indisprimary": true, "indisvalid": true, "indisready": true, "indkey": c.keyArray(),
		"indimmediate": true, "indoption": slices.Repeat([]any{int32(0)}, int(n)),
	})
}

func constraintRows(c *class, add func(record)) {
	add(record{
		"oid": c.keyOID(), "conname": c.keyName(), "connamespace": publicSchemaOID, "contype": "p",
		"convalidated": true, "conrelid": c.oid, "conindid": c.keyOID(), "conislocal": true, "conkey": c.keyArray(),
	})
}

func descriptionRows(c *class, add func(record)) {
	if c.source != nil {
		add(record{"objoid": c.oid, "classoid": pgClassOID, "description": c.description()})
	}
}

func tableRows(c *class, add func(record)) {
	add(record{"schemaname": c.schema, "tablename": c.name, "tableowner": owner, "hasindexes": c.hasPrimaryKey()})
}

// statisticsRows has no counts, because counting the rows of a table needs a scan.
func statisticsRows(c *class, add func(record)) {
	if c.source != nil {
		add(record{"relid": c.oid, "schemaname": c.schema, "relname": c.name, "n_live_tup": nil})
	}
}
