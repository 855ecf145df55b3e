package format

import (
	"time"

	"moldau.dev/moldau/internal/schema/javatime"
	"moldau.dev/moldau/internal/sql/catalog"
	"moldau.dev/moldau/internal/sql/types"
	"moldau.dev/moldau/internal/streams/task"
)

// NewTimestampReader returns a function that converts the value of a TIMESTAMP column to milliseconds since 1970.
// pattern is the TIMESTAMP_FORMAT, which only a STRING column has. A text without a time zone is in UTC. The function
// rejects NULL and times before 1970.
func NewTimestampReader(t *types.Type, pattern string) (func(any) (int64, error), error) {
	switch isText := t.Kind == types.StringKind; {
	case !isText && t.Kind != types.BigintKind && t.Kind != types.TimestampKind:
		return nil, types.ErrInvalid.Errorf("the TIMESTAMP column must be a BIGINT, TIMESTAMP or STRING, not %s", t)
	case isText && pattern == "":
		return nil, types.ErrInvalid.Errorf("a TIMESTAMP column of type STRING needs a TIMESTAMP_FORMAT").
			WithHint("for example, add TIMESTAMP_FORMAT='yyyy-MM-dd HH:mm:ss'")
	case !isText && pattern != "":
		return nil, types.ErrInvalid.Errorf("TIMESTAMP_FORMAT applies only to a TIMESTAMP column of type STRING")
	case !isText:
		return eventTime, nil
	}
	layout, err := javatime.Compile(javatime.JavaTime, pattern)
	if err != nil {
		return nil, types.ErrInvalid.Errorf("invalid TIMESTAMP_FORMAT: %v", err)
	}
	return func(value any) (int64, error) {
		text, _ := value.(string)
		parsed, err := layout.Parse(text, time.UTC)
		if err != nil {
			return 0, types.ErrData.Errorf("the TIMESTAMP column does not have the format %s", pattern)
		}
		return eventTime(parsed.UnixMilli())
	}, nil
}

func eventTime(value any) (int64, error) {
	millis, ok := toInt64(value)
	if !ok || millis < 0 {
		return 0, types.ErrData.Errorf("the TIMESTAMP column is NULL or before 1970")
	}
	return millis, nil
}

// windowCodec reads and writes the bounds of a window at the end of a key.
type windowCodec struct{ codec task.Codec }

// newWindowCodec returns nil if w is nil.
func newWindowCodec(w *catalog.Window) (_ *windowCodec, err error) {
	if w == nil {
		return nil, nil
	}
	windows := task.Windows{Size: w.Size, Advance: w.Size}
	if w.Kind == catalog.Session {
		windows.Kind = task.SessionWindows
	}
	if w.TimeZone != "" {
		if windows.Location, err = javatime.Zone(w.TimeZone); err != nil {
			return nil, types.ErrInvalid.Errorf("invalid time zone of the window: %v", err)
		}
	}
	return &windowCodec{windows.KeyCodec(rawCodec{})}, nil
}

// cut stores the bounds in meta, and returns the key without them.
func (w *windowCodec) cut(key []byte, meta *Meta) ([]byte, error) {
	decoded, err := w.codec.Decode(task.Field{IsKey: true}, key)
	if err != nil {
		return nil, types.ErrData.Errorf("decode the key: %v", err)
	}
	windowed := decoded.(task.Windowed)
	meta.WindowStart, meta.WindowEnd = windowed.Start, windowed.End
	return windowed.Key.([]byte), nil
}

func (w *windowCodec) append(key []byte, meta Meta) ([]byte, error) {
	windowed := task.Windowed{Key: key, Start: meta.WindowStart, End: meta.WindowEnd}
	return w.codec.Encode(nil, task.Field{IsKey: true}, windowed)
}

// rawCodec passes bytes through without copying them.
type rawCodec struct{}

func (rawCodec) Format() string { return "bytes" }

func (rawCodec) Encode(dst []byte, _ task.Field, value any) ([]byte, error) {
	return append(dst, value.([]byte)...), nil
}

func (rawCodec) Decode(_ task.Field, data []byte) (any, error) { return data, nil }
