package postgres

import (
	"encoding/binary"
	"encoding/hex"
	"math"
	"strconv"
	"strings"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/connect/connectors/debezium"
)

// spatialCodec returns the codec of a geometric type, or of a type from PostGIS or pgvector.
func spatialCodec(name string) codec {
	switch name {
	case "point":
		schema := debezium.PointSchema()
		return numbersCodec(schema, "(0,0)", 2, func(_ string, n []float64) any { return point(schema, n) })
	case "circle":
		center := debezium.PointSchema()
		schema := shapeSchema("Circle",
			connect.Field{Name: "center", Schema: center}, debezium.Required("radius", connect.TypeFloat64))
		return numbersCodec(schema, "<(0,0),0>", 3, func(_ string, n []float64) any {
			return connect.NewStruct(schema, point(center, n[:2]), n[2])
		})
	case "line":
		schema := shapeSchema("Line", debezium.Required("a", connect.TypeFloat64),
			debezium.Required("b", connect.TypeFloat64), debezium.Required("c", connect.TypeFloat64))
		return numbersCodec(schema, "{0,1,0}", 3, func(_ string, n []float64) any {
			return connect.NewStruct(schema, n[0], n[1], n[2])
		})
	case "box", "lseg", "path", "polygon":
		return shapeCodec(name)
	case "geometry":
		return postGISCodec(debezium.GeometrySchema())
	case "geography":
		schema := debezium.StructSchema("io.debezium.data.geometry.Geography", 1,
			debezium.Required("wkb", connect.TypeBytes), debezium.Optional("srid", connect.TypeInt32))
		schema.Doc = "Geography"
		return postGISCodec(schema)
	case "vector":
		return vectorCodec[float64]("data.DoubleVector", connect.TypeFloat64)
	case "halfvec":
		return vectorCodec[float32]("data.FloatVector", connect.TypeFloat32)
	case "sparsevec":
		return sparseVectorCodec()
	}
	return codec{}
}

// numbersCodec returns the codec of a type whose text has at least minCount numbers between punctuation.
func numbersCodec(schema *connect.Schema, zero string, minCount int, build func(string, []float64) any) codec {
	return codec{schema: schema, zero: zero, parse: func(text string) (any, error) {
		var numbers []float64
		isPunctuation := func(c rune) bool { return strings.ContainsRune("()[]{}<>,:/", c) }
		for field := range strings.FieldsFuncSeq(text, isPunctuation) {
			number, err := strconv.ParseFloat(field, 64)
			if err != nil {
				return nil, errFormat
			}
			numbers = append(numbers, number)
		}
		if len(numbers) < minCount {
			return nil, errFormat
		}
		return build(text, numbers), nil
	}}
}

func shapeSchema(name string, fields ...connect.Field) *connect.Schema {
	schema := debezium.StructSchema("io.debezium.data.geometry."+name, 1, fields...)
	schema.Doc, schema.Optional = "Geometry ("+strings.ToUpper(name)+")", true
	return schema
}

// These are geometry types in the format Well-Known Binary (WKB).
const wkbPoint, wkbLineString, wkbPolygon = 1, 2, 3

// wkb encodes a geometry in little-endian order. header holds its type and its counts.
func wkb(coordinates []float64, header ...int) []byte {
	encoded := []byte{1}
	for _, n := range header {
		encoded = binary.LittleEndian.AppendUint32(encoded, uint32(n))
	}
	for _, coordinate := range coordinates {
		encoded = binary.LittleEndian.AppendUint64(encoded, math.Float64bits(coordinate))
	}
	return encoded
}

func point(schema *connect.Schema, xy []float64) any {
	return connect.NewStruct(schema, xy[0], xy[1], wkb(xy, wkbPoint))
}

func shapeCodec(name string) codec {
	schema, zero, minCount := debezium.GeometrySchema(), "[(0,0),(1,0)]", 2
	switch name {
	case "box":
		zero, minCount = "(0,0),(1,1)", 4
	case "polygon":
		zero = "((0,0),(1,0),(0,1))"
	}
	return numbersCodec(schema, zero, minCount, func(text string, n []float64) any {
		extensions := map[string]any{"type": name}
		switch name {
		case "path":
			extensions["closed"] = strconv.FormatBool(text[0] == '(')
			fallthrough
		case "lseg":
			return connect.NewStruct(schema, wkb(n, wkbLineString, len(n)/2), nil, extensions)
		case "box":
			n = []float64{n[0], n[1], n[0], n[3], n[2], n[3], n[2], n[1], n[0], n[1]}
		}
		if n[0] != n[len(n)-2] || n[1] != n[len(n)-1] {
			n = append(n, n[0], n[1])
		}
		return connect.NewStruct(schema, wkb(n, wkbPolygon, 1, len(n)/2), nil, extensions)
	})
}

// postGISCodec returns the codec of a type whose text is extended WKB in hexadecimal.
func postGISCodec(schema *connect.Schema) codec {
	const emptyCollection, hasSRID = "010700000000000000", 0x20000000
	return codec{schema: schema, zero: emptyCollection, parse: func(text string) (any, error) {
		encoded, err := hex.DecodeString(text)
		if err != nil || len(encoded) < len(emptyCollection)/2 {
			return nil, errFormat
		}
		var order binary.ByteOrder = binary.LittleEndian
		if encoded[0] == 0 {
			order = binary.BigEndian
		}
		if order.Uint32(encoded[1:])&hasSRID == 0 {
			return connect.NewStruct(schema, encoded), nil
		}
		return connect.NewStruct(schema, encoded, int32(order.Uint32(encoded[5:]))), nil
	}}
}

func vectorCodec[T float32 | float64](name string, element connect.Type) codec {
	schema := debezium.LogicalSchema(connect.TypeArray, name)
	schema.Elem = plain(element)
	return numbersCodec(schema, "[]", 0, func(_ string, numbers []float64) any {
		values := make([]any, len(numbers))
		for i, number := range numbers {
			values[i] = T(number)
		}
		return values
	})
}

// sparseVectorCodec returns the codec for text such as {1:0.5,3:2}/5.
func sparseVectorCodec() codec {
	vector := &connect.Schema{Type: connect.TypeMap, Key: plain(connect.TypeInt16), Elem: plain(connect.TypeFloat64)}
	schema := debezium.StructSchema("io.debezium.data.SparseDoubleVector", 1,
		debezium.Required("dimensions", connect.TypeInt16), connect.Field{Name: "vector", Schema: vector})
	schema.Doc = "Sparse double vector"
	c := numbersCodec(schema, "{}/0", 1, func(_ string, n []float64) any {
		entries := []connect.MapEntry{}
		for ; len(n) > 2; n = n[2:] {
			entries = append(entries, connect.MapEntry{Key: int16(n[0]), Value: n[1]})
		}
		return connect.NewStruct(schema, int16(n[0]), entries)
	})
	parse := c.parse
	c.parse = func(text string) (any, error) {
		_, dimensions, _ := strings.Cut(text, "/")
		if _, err := strconv.ParseInt(dimensions, 10, 16); err != nil {
			return nil, errFormat
		}
		return parse(text)
	}
	return c
}
