package pgcatalog

import "moldau.dev/moldau/internal/sql/types"

// informationViews returns the views of information_schema.
func informationViews() []definition {
	const (
		table      = "table_catalog table_schema table_name "
		constraint = "constraint_catalog constraint_schema constraint_name " + table
	)
	return []definition{
		{"schemata", 13101, `catalog_name schema_name schema_owner`, schemataRows},
		{"tables", 13102, table + `table_type is_insertable_into`, forClasses(tablesRows)},
		{"columns", 13103, table + `column_name ordinal_position:int4 column_default is_nullable data_type
			character_maximum_length:int4 numeric_precision:int4 numeric_scale:int4 datetime_precision:int4
			collation_name udt_catalog udt_schema udt_name is_identity is_generated
			is_updatable`, forClasses(columnsRows)},
		{"table_constraints", 13104, constraint + `constraint_type`, forPrimaryKeys(tableConstraintsRows)},
		{"key_column_usage", 13105, constraint + `column_name ordinal_position:int4`, forPrimaryKeys(keyUsageRows)},
		{"views", 13106, table + `view_definition`, nil},
	}
}

func (r record) withTable(c *class) record {
	r["table_catalog"], r["table_schema"], r["table_name"] = database, c.schema, c.name
	return r
}

func (r record) withConstraint(c *class) record {
	r["constraint_catalog"], r["constraint_schema"], r["constraint_name"] = database, c.schema, c.keyName()
	return r.withTable(c)
}

func schemataRows(_ *Catalog, add func(record)) {
	for _, n := range namespaces {
		add(record{"catalog_name": database, "schema_name": n.name, "schema_owner": owner})
	}
}

func tablesRows(c *class, add func(record)) {
	add(record{"table_type": "BASE TABLE", "is_insertable_into": "NO"}.withTable(c))
}

func columnsRows(c *class, add func(record)) {
	for i, column := range c.columns {
		t, number := TypeOf(column.Type), int32(i+1)
		row := record{
			"column_name": column.Name, "ordinal_position": number, "is_nullable": "YES", "data_type": t.standard,
			"character_maximum_length": nil, "numeric_precision": nil, "numeric_scale": nil, "datetime_precision": nil,
			"udt_catalog": database, "udt_schema": systemSchema, "udt_name": t.Name, "is_identity": "NO",
			"is_generated": "NEVER", "is_updatable": "NO",
		}
		if c.isNotNull(number) {
			row["is_nullable"] = "NO"
		}
		if t.Elem != nil {
			row["data_type"] = "ARRAY"
		}
		switch column.Type.Kind {
		case types.IntegerKind, types.BigintKind:
			row["numeric_precision"], row["numeric_scale"] = int32(8*t.Size), int32(0)
		case types.DecimalKind:
			row["numeric_precision"], row["numeric_scale"] = int32(column.Type.Precision), int32(column.Type.Scale)
		case types.TimeKind, types.TimestampKind:
			row["datetime_precision"] = int32(3)
		}
		add(row.withTable(c))
	}
}

func tableConstraintsRows(c *class, add func(record)) {
	add(record{"constraint_type": "PRIMARY KEY"}.withConstraint(c))
}

func keyUsageRows(c *class, add func(record)) {
	for i, number := range c.primaryKey {
		add(record{"column_name": c.columns[number-1].Name, "ordinal_position": int32(i + 1)}.withConstraint(c))
	}
}
