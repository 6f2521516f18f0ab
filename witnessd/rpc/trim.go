package rpc

import (
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"
)

// trimmer sanitizes any protobuf message for storage or display.
type trimmer struct {
	without func(field string) bool // selects fields to clear; may be nil
	text    func(string) string     // applied to every string
	list    int                     // maximum list length
}

func (t trimmer) trim(m protoreflect.Message) {
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case t.without != nil && t.without(string(f.Name())):
			m.Clear(f)
		case f.IsMap():
		case f.IsList():
			list := v.List()
			list.Truncate(min(list.Len(), t.list))
			for i := range list.Len() {
				if f.Message() != nil {
					t.trim(list.Get(i).Message())
				} else if f.Kind() == protoreflect.StringKind {
					list.Set(i, protoreflect.ValueOfString(t.text(list.Get(i).String())))
				}
			}
		case f.Message() != nil:
			if d, ok := v.Message().Interface().(*durationpb.Duration); ok && !d.IsValid() {
				// An invalid duration would make the whole response fail to marshal as JSON.
				m.Set(f, protoreflect.ValueOfMessage(durationpb.New(d.AsDuration()).ProtoReflect()))
				return true
			}
			t.trim(v.Message())
		case f.Kind() == protoreflect.StringKind:
			if text := v.String(); t.text(text) != text {
				m.Set(f, protoreflect.ValueOfString(t.text(text)))
			}
		}
		return true
	})
}
