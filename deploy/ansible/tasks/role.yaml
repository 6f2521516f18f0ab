---
# hostvars lacks the variables of a play and the parameters of a role.
- name: Tell the other hosts whether this one starts as the mirror
  ansible.builtin.set_fact:
    witnessd_mirror: "{{ witnessd_mirror | bool }}"

# Only the witness's own answer shows that a pair does not exist. Any other failure stops the host.
- name: Ask the witness for the pair
  ansible.builtin.command:
    argv: [witnessctl, pair, show, "{{ witnessd_pair }}", -o, json, --timeout, 1m]
  delegate_to: localhost
  become: false
  register: witnessd_shown
  changed_when: false
  failed_when: witnessd_shown.rc != 0 and 'UNKNOWN_PAIR' not in witnessd_shown.stderr
    or witnessd_live.as_of.stale | default(false)

- name: Look for an earlier installation
  ansible.builtin.find:
    paths: /etc/witnessd
    patterns: [witness-agent.yaml, witnessd.yaml, tls.crt]
    file_type: any
    recurse: true
    follow: true
  register: witnessd_found

- name: Refuse to guess which host has the data
  ansible.builtin.fail:
    msg: The new pair {{ witnessd_pair }} needs one host with witnessd_mirror, and one with neither that nor
      witnessd_replica, which has the data. Set witnessd_pair and witnessd_replica in the inventory, not in the play.
  when: not witnessd_live and (witnessd_first_primaries | length != 1 or witnessd_first_mirrors | length != 1)

- name: Refuse to replace a member
  ansible.builtin.fail:
    msg: "{{ inventory_hostname }} is not a host of {{ witnessd_pair }}. Remove it from the inventory, or set
      witnessd_replica for it; witnessctl pair replace-mirror can then make it the mirror."
  when: inventory_hostname not in witnessd_members + witnessd_live_replicas and not witnessd_replica | bool

- name: Refuse to set up a reinstalled primary
  ansible.builtin.fail:
    msg: "{{ inventory_hostname }} has no agent configuration, but is still the primary of {{ witnessd_pair }}. Run
      witnessctl pair explain {{ witnessd_pair }}, and repeat the playbook once another host has taken over."
  when: witnessd_formed and witnessd_role == 'primary' and 'witness-agent.yaml' not in witnessd_present
