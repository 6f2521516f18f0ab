package limits

import (
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"
)

// Trimmer sanitizes any protobuf message for storage or display.
type Trimmer struct {
	Omit     func(field string) bool // selects fields to clear; may be nil
	Text     func(string) string     // applied to every string
	MaxItems int                     // maximum list length
}

// Trim sanitizes m in place.
func (t Trimmer) Trim(m protoreflect.Message) {
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case t.Omit != nil && t.Omit(string(f.Name())):
			m.Clear(f)
		case f.IsMap():
		case f.IsList():
			list := v.List()
			list.Truncate(min(list.Len(), t.MaxItems))
			for i := range list.Len() {
				if f.Message() != nil {
					t.Trim(list.Get(i).Message())
				} else if f.Kind() == protoreflect.StringKind {
					list.Set(i, protoreflect.ValueOfString(t.Text(list.Get(i).String())))
				}
			}
		case f.Message() != nil:
			if d, ok := v.Message().Interface().(*durationpb.Duration); ok && !d.IsValid() {
				// An invalid duration would make the whole response fail to marshal as JSON.
				m.Set(f, protoreflect.ValueOfMessage(durationpb.New(d.AsDuration()).ProtoReflect()))
				return true
			}
			t.Trim(v.Message())
		case f.Kind() == protoreflect.StringKind:
			if text := v.String(); t.Text(text) != text {
				m.Set(f, protoreflect.ValueOfString(t.Text(text)))
			}
		}
		return true
	})
}
