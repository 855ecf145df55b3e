package metrics

import (
	"cmp"
	"reflect"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// errorPlan records the positions of the error codes in a response type, so that they can be counted without inspecting
// the type again and without allocating.
type errorPlan struct {
	// response is the type of the response. It is nil in nested plans.
	response reflect.Type
	// code is the index of the ErrorCode field, or -1 if the struct has none.
	code   int
	nested []nestedErrors
}

// nestedErrors describes a field that holds a struct, or a slice of structs, with error codes.
type nestedErrors struct {
	field int
	list  bool
	plan  *errorPlan
}

func planOf(resp kmsg.Response) *errorPlan {
	plan := cmp.Or(planOfType(reflect.TypeOf(resp).Elem()), &errorPlan{code: -1})
	plan.response = reflect.TypeOf(resp)
	return plan
}

// planOfType finds the ErrorCode fields in a response struct type and its nested structs. It returns nil if there are
// none. The recursion ends because message types are not recursive.
func planOfType(t reflect.Type) *errorPlan {
	plan := &errorPlan{code: -1}
	for i := range t.NumField() {
		field := t.Field(i)
		switch of := field.Type; {
		case field.Name == "ErrorCode" && of.Kind() == reflect.Int16:
			plan.code = i
		case of.Kind() == reflect.Slice && of.Elem().Kind() == reflect.Struct:
			if nested := planOfType(of.Elem()); nested != nil {
				plan.nested = append(plan.nested, nestedErrors{field: i, list: true, plan: nested})
			}
		case of.Kind() == reflect.Struct:
			if nested := planOfType(of); nested != nil {
				plan.nested = append(plan.nested, nestedErrors{field: i, plan: nested})
			}
		}
	}
	if plan.code < 0 && plan.nested == nil {
		return nil
	}
	return plan
}

// count counts the error codes in a response. A response type without error codes counts as NONE.
func (p *errorPlan) count(resp kmsg.Response, a *apiStats) {
	if p.code < 0 && p.nested == nil {
		a.countError(0, 1)
		return
	}
	p.countValue(reflect.ValueOf(resp).Elem(), a)
}

func (p *errorPlan) countValue(v reflect.Value, a *apiStats) {
	if p.code >= 0 {
		a.countError(int16(v.Field(p.code).Int()), 1)
	}
	for _, b := range p.nested {
		field := v.Field(b.field)
		if !b.list {
			b.plan.countValue(field, a)
			continue
		}
		for i := range field.Len() {
			b.plan.countValue(field.Index(i), a)
		}
	}
}
