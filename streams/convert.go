package streams

import (
	"reflect"
	"time"
	"unsafe"

	"moldau.dev/moldau/internal/streams/task"
)

// This file converts between Go's types and the records of package task, in which keys and values have the type any and
// nil stands for null.

// fromAny returns the T in value, or the zero value for null.
func fromAny[T any](value any) T {
	typed, _ := value.(T)
	return typed
}

// optional returns a pointer to the T in value, or nil for null.
func optional[T any](value any) *T {
	if value == nil {
		return nil
	}
	return new(fromAny[T](value))
}

// toAny converts a single value. Code that runs for each record calls boxer once instead.
func toAny[T any](value T) any { return boxer[T]()(value) }

// boxer returns a function that converts a T to any, and a nil pointer, slice, map or interface to null.
func boxer[T any]() func(T) any {
	switch t := reflect.TypeFor[T](); {
	case isBytes(t):
		return func(value T) any {
			if *(*[]byte)(unsafe.Pointer(&value)) == nil { // Generic code cannot convert a named slice type.
				return nil
			}
			return value
		}
	case isNillable(t.Kind()) || t.Kind() == reflect.Interface:
		return func(value T) any {
			boxed := any(value)
			if v := reflect.ValueOf(boxed); isNillable(v.Kind()) && v.IsNil() {
				return nil
			}
			return boxed
		}
	}
	return func(value T) any { return value }
}

func isNillable(kind reflect.Kind) bool {
	return kind == reflect.Pointer || kind == reflect.Slice || kind == reflect.Map
}

func isBytes(t reflect.Type) bool {
	return t.Kind() == reflect.Slice && t.Elem().Kind() == reflect.Uint8
}

func mapper[K, V, R any](f func(K, V) R) task.Mapper {
	box := boxer[R]()
	return func(r task.Record) (any, error) { return box(f(fromAny[K](r.Key), fromAny[V](r.Value))), nil }
}

func predicate[K, V any](f func(K, V) bool) task.Predicate {
	return func(r task.Record) (bool, error) { return f(fromAny[K](r.Key), fromAny[V](r.Value)), nil }
}

// fallible converts a function that can fail and whose result needs no conversion.
func fallible[K, V, R any](f func(K, V) (R, error)) func(task.Record) (R, error) {
	return func(r task.Record) (R, error) { return f(fromAny[K](r.Key), fromAny[V](r.Value)) }
}

// timeOf converts milliseconds since 1970. The result is in UTC, so that no output depends on the host's time zone.
func timeOf(milliseconds int64) time.Time { return time.UnixMilli(milliseconds).UTC() }
