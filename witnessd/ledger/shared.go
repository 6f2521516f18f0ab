package ledger

import (
	"github.com/witnessd/witnessd/internal/protocol"
	logv1 "github.com/witnessd/witnessd/proto/gen/witnesslog/v1"
	"github.com/witnessd/witnessd/witnessd/pair"
)

func fromShared(s *pair.Shared) *logv1.Shared {
	if s == nil {
		return nil
	}
	return &logv1.Shared{Revision: uint64(s.Revision), Settings: fromSettingList(s.Settings), Logins: fromLogins(s.Logins)}
}

func toShared(m *logv1.Shared) *pair.Shared {
	if m == nil {
		return nil
	}
	return &pair.Shared{Revision: protocol.Revision(m.GetRevision()), Settings: toSettingList(m.GetSettings()),
		Logins: toLogins(m.GetLogins())}
}

func fromSettingList(list []pair.Setting) (m []*logv1.Setting) {
	for _, s := range list {
		m = append(m, &logv1.Setting{Name: s.Name, Value: s.Value})
	}
	return m
}

func toSettingList(m []*logv1.Setting) (list []pair.Setting) {
	for _, s := range m {
		list = append(list, pair.Setting{Name: s.GetName(), Value: s.GetValue()})
	}
	return list
}

func fromLogins(rules []string) (m []*logv1.Login) {
	for _, rule := range rules {
		m = append(m, &logv1.Login{Rule: rule})
	}
	return m
}

func toLogins(m []*logv1.Login) (rules []string) {
	for _, one := range m {
		rules = append(rules, one.GetRule())
	}
	return rules
}
