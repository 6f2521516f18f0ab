package protocol

import (
	"strings"
	"testing"
)

func TestMatch(t *testing.T) {
	for _, c := range []struct {
		list, table string
		want        bool
	}{
		{"", "shop.public.cart", false},
		{"shop.public.cart", "shop.public.cart", true},
		{"shop.public.cart", "shop.public.carts", false},
		{"shop.public.cart", "shop.public.Cart", false},
		{"a.b.c, shop.public.cart", "shop.public.cart", true},
		{"*.staging.load_*", "shop.staging.load_7", true},
		{"*.staging.load_*", "shop.public.load_7", false},
		{"shop.public.a*a", "shop.public.a", false},
		{"shop.public.[a]", "shop.public.a", false},
		{"*", "shop.*", true},
		{"shop.*", "shop.*", true},
		{"shop.public.*", "shop.*", false},
		{"*.cart", "shop.*", false},
	} {
		if got := MatchTableList(c.list, c.table); got != c.want {
			t.Errorf("Match(%q, %q) = %v, want %v", c.list, c.table, got, c.want)
		}
	}
}

func TestCheck(t *testing.T) {
	for list, valid := range map[string]bool{
		"": true, "*": true, "a.b.c, d.*": true,
		"cart": false, "public.cart": false, "a.b.c,": false, "a.b.c\n": false, "a.b.\xff": false,
		strings.Repeat("*", maxBytes+1): false,
	} {
		if err := CheckTableList(list); (err == nil) != valid {
			t.Errorf("Check(%.20q) = %v, want valid: %v", list, err, valid)
		}
	}
}
