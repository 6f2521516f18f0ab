package doctor

import (
	"fmt"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/routing/vip"
)

// checkAddresses reports where an instance's virtual addresses are, and whether this host could take them.
func (h host) checkAddresses(i config.Instance) []Finding {
	var found []Finding
	file, known, _ := h.store.Epoch(i.Name).Load() // checkEpochFiles reports errors
	mirror := known && file.Epoch > 0 && file.Primary != h.config.Host
	role := "the mirror"
	if file.Hosts != nil && file.Mirror != h.config.Host {
		role = "a replica"
	}
	for _, a := range i.VIP.Prefixes() {
		f := Finding{Check: fmt.Sprintf("virtual address %v of %s", a.Addr(), i.Name), Result: Good}
		where, err := vip.Locate(a, i.VIP.Interface)
		switch {
		case err != nil:
			f = f.withError(err, "fix this error; until then the agent cannot use the address")
		case where.Here && mirror:
			f = f.withWarning("on "+where.Interface+", though this host is "+role,
				"start the agent, which removes the address")
		case where.Here:
			f.Detail = "on " + where.Interface
		case where.Other != nil && mirror:
			f.Detail = fmt.Sprintf("in use by %v, presumably the primary; here it would be on %s", where.Other, where.Interface)
		case where.Other != nil:
			f = f.withWarning(fmt.Sprintf("in use by another machine (%v), so this host will not take it", where.Other),
				"nothing, if that is the pair's primary; otherwise choose an unused address")
		default:
			f.Detail = "not in use; here it would be on " + where.Interface
		}
		found = append(found, f)
	}
	return found
}
