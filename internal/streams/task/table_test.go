package task_test

import (
	"slices"
	"testing"

	"moldau.dev/moldau/internal/streams/task"
)

func TestTableOperators(t *testing.T) {
	runOperatorCases(t, []operatorCase{{
		name:  "a table forwards every change in offset order",
		build: func(b *task.Builder) *task.Node { return tableOf(b, "t") },
		script: `
			t:k=null@1 -> k=null@1
			t:k=a@5    -> k=a@5
			t:k=a@2    -> k=a@2
			t:null=a@6 ->`,
		drops: []task.DropReason{task.NullKey},
	}, {
		name: "FilterTable deletes only rows that passed, also after a mapping",
		build: func(b *task.Builder) *task.Node {
			return b.FilterTable(b.MapTable(tableOf(b, "t"), initialOf), startsWithA)
		},
		script: `
			t:k=b1@1   ->
			t:k=a1@2   -> k=a@2
			t:k=b2@3   -> k=null@3
			t:k=null@4 ->
			t:k=a2@5   -> k=a@5
			t:k=null@6 -> k=null@6`,
	}, {
		name:  "MapTable forwards every deletion, and a nil result is one",
		build: func(b *task.Builder) *task.Node { return b.MapTable(tableOf(b, "t"), initialOf) },
		script: `
			t:k=null@1 -> k=null@1
			t:k=a1@2   -> k=a@2
			t:k=_@3    -> k=null@3`,
	}, {
		name: "AggregateTable subtracts before it adds, with one result if the group stays",
		build: func(b *task.Builder) *task.Node {
			return b.AggregateTable(b.GroupTable(tableOf(b, "t"), "g", groupByInitial, 1, plain), history("all"))
		},
		script: `
			t:k=a1@5   -> a=+a1@5
			t:k=a2@3   -> a=+a1-a1+a2@5
			t:k=b1@6   -> a=+a1-a1+a2-a2@6 b=+b1@6
			t:k=_@7    -> b=+b1-b1@7
			t:k=null@8 ->
			t:k=c1@9   -> c=+c1@9
			t:k=null@9 -> c=+c1-c1@9`,
		drops: []task.DropReason{task.NullKey},
	}})
}

func TestMaterializeMakesADerivedTableQueryable(t *testing.T) {
	var store *task.Store
	f := newFixture(t, 3, task.Config{}, func(b *task.Builder) *task.Node {
		n := b.Materialize(b.MapTable(tableOf(b, "t"), toUpper), "upper", plain)
		store = n.Store()
		return n
	})
	f.play("t:k=a@5 -> k=A@5")
	if got := f.Query(store, []byte("k")); len(got) != 1 || string(got[0].Value) != "A" || got[0].Timestamp != 5 {
		t.Errorf("got %v, want A at time 5", got)
	}
	f.play("t:k=null@6 -> k=null@6")
	if got := f.Query(store, []byte("k")); got != nil {
		t.Errorf("got %v after the deletion", got)
	}
}

func TestGroupTableWritesTheFormatOfKIP904(t *testing.T) {
	f := newFixture(t, 1, task.Config{}, func(b *task.Builder) *task.Node {
		return b.AggregateTable(b.GroupTable(tableOf(b, "t"), "g", groupByInitial, 0, plain), history("all"))
	})
	f.send("t:k=a1 t:k=a22 t:k=null")
	var got []string
	for _, r := range f.Records("app-g-repartition") {
		got = append(got, string(r.Value))
	}
	if want := []string{"a1\x01", "\x06a22a1\x02", "a22\x00"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestStreamTableJoins(t *testing.T) {
	withTable := func(kind task.JoinKind) func(*task.Builder) *task.Node {
		return func(b *task.Builder) *task.Node {
			return b.JoinTable(streamOf(b, "s"), b.FilterTable(tableOf(b, "t"), startsWithA), kind, joinWithPlus)
		}
	}
	withGlobal := func(kind task.JoinKind) func(*task.Builder) *task.Node {
		return func(b *task.Builder) *task.Node {
			rekeyed := b.SelectKey(streamOf(b, "s"), func(task.Record) (any, error) { return "new", nil })
			return b.JoinGlobal(rekeyed, b.GlobalTable("g", "global", plain), initialOf, kind, joinWithPlus)
		}
	}
	runOperatorCases(t, []operatorCase{{
		name: "inner", build: withTable(task.InnerJoin),
		script: `
			s:k=x@1              ->
			t:k=a@9              ->
			s:k=y@2              -> k=y+a@2
			s:k=z@10 t:k=a2@10   -> k=z+a2@10
			t:k=b@11 s:k=x@12    ->
			s:null=x@13          ->
			s:k=null@14          ->`,
		drops: []task.DropReason{task.NullKey, task.NullValue},
	}, {
		name: "left", build: withTable(task.LeftJoin),
		script: `
			s:k=x@1         -> k=x+null@1
			t:k=a@2 s:k=y@3 -> k=y+a@3
			s:null=x@4      -> null=x+null@4
			s:k=null@5      ->`,
		drops: []task.DropReason{task.NullValue},
	}, {
		name: "inner global", build: withGlobal(task.InnerJoin),
		script: `
			g:a=x@9           ->
			s:1=a1@1 s:2=a2@2 -> new=a1+x@1 new=a2+x@2
			g:a=null s:1=a1@3 ->
			s:1=_@4           ->`,
		drops: []task.DropReason{task.NullForeignKey},
	}, {
		name: "left global", build: withGlobal(task.LeftJoin),
		script: `
			s:1=a1@1 -> new=a1+null@1
			s:1=_@2  -> new=_+null@2`,
	}})
}

func TestTableTableJoins(t *testing.T) {
	join := func(kind task.JoinKind) func(*task.Builder) *task.Node {
		return func(b *task.Builder) *task.Node {
			return b.JoinTables(tableOf(b, "l"), tableOf(b, "r"), kind, joinWithPlus)
		}
	}
	runOperatorCases(t, []operatorCase{{
		name: "inner", build: join(task.InnerJoin),
		script: `
			l:k=a@5    ->
			r:k=null@1 -> k=null@5
			r:k=x@2    -> k=a+x@5
			l:k=null@6 -> k=null@6
			r:k=null@7 ->`,
	}, {
		name: "left", build: join(task.LeftJoin),
		script: `
			l:k=null@1 ->
			r:k=x@4    ->
			l:k=null@2 -> k=null@4
			l:k=a@3    -> k=a+x@4
			r:k=null@1 -> k=a+null@3
			l:k=null@5 -> k=null@5`,
	}, {
		name: "outer", build: join(task.OuterJoin),
		script: `
			r:k=null@1 ->
			r:k=x@4    -> k=null+x@4
			l:k=a@3    -> k=a+x@4
			l:k=null@5 -> k=null+x@5
			r:k=null@6 -> k=null@6`,
	}, {
		name: "a table joined with one derived from it has one result for each change",
		build: func(b *task.Builder) *task.Node {
			in := tableOf(b, "t")
			return b.JoinTables(in, b.MapTable(in, toUpper), task.InnerJoin, joinWithPlus)
		},
		script: `
			t:k=null@1 ->
			t:k=a@5    -> k=a+A@5
			t:k=b@2    -> k=b+B@2
			t:k=null@3 -> k=null@3`,
	}, {
		name: "two stores that one stream fills are not a self-join",
		build: func(b *task.Builder) *task.Node {
			in := streamOf(b, "s")
			return b.JoinTables(b.ToTable(in, "l", plain), b.ToTable(in, "r", plain), task.InnerJoin, joinWithPlus)
		},
		script: `
			s:k=a@1 -> k=a+a@1
			s:k=b@2 -> k=b+a@2 k=b+b@2`,
	}})
}
