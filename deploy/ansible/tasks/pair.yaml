---
- name: Describe the replica
  ansible.builtin.set_fact:
    witnessd_entry: {host: "{{ inventory_hostname }}", spare: "{{ witnessd_spare | bool }}", delay: "{{ witnessd_delay }}"}
  when: witnessd_role == 'replica' and witnessd_replica | bool

# One host of the batch does this for its pair. A new pair waits for the batch with its mirror.
- name: Apply the pair
  ansible.builtin.command:
    argv: "{{ ['witnessctl', 'apply', '-f', '-', '-o', 'json'] + ([] if witnessd_formed else ['--wait=' ~ witnessd_wait]) }}"
    stdin: "{{ lookup('template', 'pair.yaml.j2') }}"
  delegate_to: localhost
  become: false
  register: witnessd_applied
  changed_when: (witnessd_applied.stdout | default('{}', true) | from_json).changed | default(false)
  when:
    - inventory_hostname == witnessd_hosts | select('in', ansible_play_batch) | first
    - witnessd_formed or witnessd_members[1] in ansible_play_batch
      and witnessd_members[0] not in ansible_play_hosts_all | difference(ansible_play_hosts)

- name: Wait for a new or reinstalled standby
  ansible.builtin.command:
    argv: "{{ ['witnessctl', 'pair', 'wait', witnessd_pair, '--host', inventory_hostname, '--wait=' ~ witnessd_wait]
      + (['--armed'] if witnessd_role == 'mirror' and witnessd_live.mode == 'MODE_AUTOMATIC' else []) }}"
  delegate_to: localhost
  become: false
  changed_when: false
  when:
    - witnessd_formed
    - "'witness-agent.yaml' not in witnessd_present
      or inventory_hostname not in witnessd_members + witnessd_live_replicas"
