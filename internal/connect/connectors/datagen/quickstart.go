package datagen

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/base/sorts"
)

// quickstart is a built-in schema. Its names and types are those of Confluent's connector, but its data is not.
type quickstart struct{ keyField, schema string }

func findQuickstart(name string) (quickstart, error) {
	all := quickstarts()
	if q, ok := all[name]; ok {
		return q, nil
	}
	return quickstart{}, fmt.Errorf("%q is not built in. Use one of %s, or put its Avro schema in schema.string", name,
		strings.Join(sorts.SortedKeys(all), ", "))
}

// record returns the JSON of an Avro record. fields alternates between names and types.
func record(name string, fields ...string) string {
	var list []string
	for field := range slices.Chunk(fields, 2) {
		list = append(list, fmt.Sprintf(`{"name":%q,"type":%s}`, field[0], field[1]))
	}
	return fmt.Sprintf(`{"type":"record","name":%q,"fields":[%s]}`, name, strings.Join(list, ","))
}

// constrained adds the members of arg.properties to the JSON object of a type.
func constrained(definition, format string, args ...any) string {
	return strings.TrimSuffix(definition, "}") + `,"arg.properties":{` + fmt.Sprintf(format, args...) + "}}"
}

func primitive(kind string) string { return `{"type":"` + kind + `"}` }

func between(kind string, low, high any) string {
	return constrained(primitive(kind), `"range":{"min":%v,"max":%v}`, low, high)
}

func counting(kind string, start, step int64) string {
	return constrained(primitive(kind), `"iteration":{"start":%d,"step":%d}`, start, step)
}

func matching(expression string) string {
	return constrained(primitive("string"), `"regex":%q`, expression)
}

func quickstarts() map[string]quickstart {
	userID, city := matching("User_[1-9]"), matching("Brno|Lisbon|Nairobi|Osaka|Quito|Tampere")
	in2025 := between("long", int64(1735689600000), int64(1767225600000))
	user := []string{
		"registertime", in2025, "userid", userID, "regionid", matching("Region_[1-9]"),
		"gender", matching("FEMALE|MALE|OTHER"),
	}
	all := map[string]quickstart{
		"users": {"userid", record("ksql.users", user...)},
		"users_": {"userid", record("ksql.users", slices.Concat(user, []string{
			"interests", constrained(`{"type":"array","items":`+matching("Books|Chess|Hiking|Music")+"}", `"length":2`),
			"contactinfo", constrained(`{"type":"map","values":"string"}`, `"options":[`+
				`{"phone":"5550101","city":"Dayton","state":"OH","zipcode":"45402"},`+
				`{"phone":"5550142","city":"Boise","state":"ID","zipcode":"83702"}]`),
		})...)},
		"pageviews": {"viewtime", record("ksql.pageviews",
			"viewtime", counting("long", 1, 10), "userid", userID, "pageid", matching("Page_[1-9][0-9]"))},
		"orders": {"orderid", record("ksql.orders",
			"ordertime", in2025, "orderid", counting("int", 0, 1), "itemid", matching("Item_[1-9][0-9]{0,2}"),
			"orderunits", between("double", 0.1, 10), "address", record("address", "city", matching("City_[1-9]{1,2}"),
				"state", matching("State_[1-9]{1,2}"), "zipcode", between("long", 10000, 99999)))},
		"stock_trades": {"symbol", record("ksql.StockTrade",
			"side", matching("BUY|SELL"), "quantity", between("int", 1, 5000), "symbol", matching("Z[A-C]TEST"),
			"price", between("int", 5, 1000), "account", matching("ACCT10[1-4]"), "userid", userID)},
		"ratings": {"rating_id", record("ksql.ratings",
			"rating_id", counting("long", 1, 1), "user_id", between("int", 1, 20), "stars", between("int", 1, 6),
			"route_id", between("int", 1, 9999), "rating_time", counting("long", 1, 12),
			"channel", matching("web|iOS|iOS-test|android"),
			"message", matching("The (crew|seat|meal|boarding) was (excellent|fine|disappointing)"))},
	}
	maps.Copy(all, clickstreamQuickstarts(city, in2025))
	maps.Copy(all, shopQuickstarts(city))
	return all
}

func clickstreamQuickstarts(city, timestamp string) map[string]quickstart {
	return map[string]quickstart{
		"clickstream": {
			"ip",
			record(
				"clickstream.events",
				"ip",
				matching(`192\.0\.2\.[1-3][0-9]`),
				"userid",
				between("int", -1, 40),
				"remote_user",
				matching("-"),
				"time",
				counting("string", 1, 10),
				"_time",
				counting("long", 1, 10),
				"request",
				matching(`GET /(index|cart|search|account)\.html HTTP/1\.1`),
				"status",
				matching("200|302|404|500"),
				"bytes",
				matching("[1-9][0-9]{2,4}"),
				"referrer",
				matching("-"),
				"agent",
				matching(`Mozilla/5\.0 \((Linux|Macintosh|Windows NT 10\.0)\)`),
			),
		},
		"clickstream_codes": {
			"code",
			constrained(record("clickstream.codes", "code", `"int"`, "definition", `"string"`),
				`"options":[{"code":200,"definition":"OK"},{"code":302,"definition":"Found"},`+
					`{"code":404,"definition":"Not Found"},{"code":500,"definition":"Internal Server Error"}]`),
		},
		"clickstream_users": {"user_id", record("clickstream.users",
			"user_id", counting("int", 1, 1), "username", matching("(otter|heron|lynx|marten)[1-9][0-9]"),
			"registered_at", timestamp, "first_name", matching("Amara|Bo|Carmen|Dmitri|Eva|Farid"),
			"last_name", matching("Ito|Novak|Okafor|Silva|Virtanen"), "city", city,
			"level", matching("Silver|Gold|Platinum"))},
	}
}

func shopQuickstarts(city string) map[string]quickstart {
	id := counting("long", 0, 1)
	const price = `{"type":"bytes","logicalType":"decimal","precision":4,"scale":2}`
	return map[string]quickstart{
		"inventory": {"id", record("ksql.inventory", "id", id, "quantity", id, "productid", id)},
		"product": {"id", record("ksql.product", "id", id, "name", counting("string", 0, 1),
			"description", counting("string", 0, 1), "price", counting("double", 0, 1))},
		"purchases": {"id", record("datagen.example.purchase",
			"id", id, "item_type", matching("kettle|lamp|notebook|socks|umbrella"), "quantity", between("long", 1, 10),
			"price_per_unit", constrained(price, `"range":{"min":10,"max":50}`))},
		"transactions": {
			"transaction_id",
			record(
				"datagen.example.transactions",
				"transaction_id",
				counting("long", 1, 1),
				"card_id",
				between("long", 1, 24),
				"user_id",
				matching("User_[1-9]"),
				"purchase_id",
				id,
				"store_id",
				between("int", 1, 7),
			),
		},
		"stores": {"store_id", record("datagen.example.stores",
			"store_id", between("int", 1, 7), "city", city, "state", matching("[A-Z]{2}"))},
		"credit_cards": {"card_id", record("datagen.example.users",
			"card_id", between("int", 1, 24), "card_number", between("long", int64(1e15), int64(2e15)),
			"cvv", between("int", 100, 1000), "expiration_date", matching("(0[1-9]|1[0-2])/3[0-5]"))},
	}
}
