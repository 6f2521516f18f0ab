//go:build linux

package settings

import (
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
)

func TestRefusedLogins(t *testing.T) {
	for rule, want := range map[string]string{
		"host app app 10.0.0.0/8 scram-sha-256":                        "",
		"hostssl all all 10.0.0.0 255.0.0.0 md5":                       "",
		`hostssl "my app" "x # y" samenet cert clientcert=verify-ca`:   "",
		"host app ann, bob 10.0.0.0/8 scram-sha-256":                   "",
		`host "replication" "@ann",bob@example.org,CORP\eve all "md5"`: "",
		`host app, repl"ication" all all md5`:                          "replication rules",
		"host app ann, @more all md5":                                  "stands for a file",
		"host app ,ann all trust":                                      "method trust",
		`host app "ann all md5`:                                        "unterminated",
		"local all all peer":                                           "not a pg_hba.conf rule for network connections",
		"host all all 0.0.0.0/0 trust":                                 "method trust accepts clients",
		"host all all 0.0.0.0/0 ldap ldapserver=evil":                  "method ldap accepts clients",
		"host all all 0.0.0.0/0 scram":                                 "unknown method scram",
		"host all all 0.0.0.0/0 password":                              "clear text",
		"host all all 0.0.0.0/0 reject":                                "rejects no client",
		"host replication all 0.0.0.0/0 md5":                           "replication rules",
		"host @names all 0.0.0.0/0 md5":                                "stands for a file",
		"host all all 0.0.0.0/0 cert map=m":                            "option map=m",
		"host all all 0.0.0.0/0 md5 # x":                               "comment",
		`host all all 0.0.0.0/0 md5 \`:                                 "backslash",
		"include other.conf":                                           "not a pg_hba.conf rule",
		"host all all 10.0.0.0 255.0.0.0":                              "names no method",
	} {
		if got := refusedRule(rule); want == "" && got != "" || !strings.Contains(got, want) {
			t.Errorf("%s: %q, want %q", rule, got, want)
		}
	}
}

// TestWithLogins checks that the rest of the file is preserved, including its line endings and encoding.
func TestWithLogins(t *testing.T) {
	const rule, other = "host a a all md5", "host b b all md5"
	line := rule + " " + pgconf.SharedMark
	for _, tt := range []struct{ name, text, want string }{
		{"plain", "local all all peer\n", "local all all peer\n" + line + "\n"},
		{"carriage returns", "# x\r\nlocal all all peer\r\n", "# x\r\nlocal all all peer\r\n" + line + "\r\n"},
		{"no trailing newline", "local all all peer", "local all all peer\n" + line + "\n"},
		{"another shared rule", "# x\n" + other + " " + pgconf.SharedMark + "\n# y\n", "# x\n# y\n" + line + "\n"},
		{"not UTF-8", "# f\xfcr\n", "# f\xfcr\n" + line + "\n"},
		{"empty", "", line + "\n"},
	} {
		got, err := withRules([]byte(tt.text), []string{rule})
		if err != nil || string(got) != tt.want {
			t.Errorf("%s: %v\ngot  %q\nwant %q", tt.name, err, got, tt.want)
		}
	}
	for text, rule := range map[string]string{"# f\xfcr\n": "host ä ä all md5", "local all all \\\n": rule} {
		if got, err := withRules([]byte(text), []string{rule}); err == nil {
			t.Errorf("%q became %q", text, got)
		}
	}
}
