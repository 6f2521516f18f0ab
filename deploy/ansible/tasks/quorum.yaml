---
- name: Wait until every node takes part in the quorum
  ansible.builtin.command:
    argv: [witnessctl, status, -o, json]
  delegate_to: localhost
  become: false
  register: witnessd_status
  changed_when: false
  retries: 30
  delay: 2
  until:
    - witnessd_status.rc == 0
    - (witnessd_status.stdout | from_json).nodes | selectattr('voter')
      | selectattr('participation', 'equalto', 'PARTICIPATION_ACTIVE') | list
      == (witnessd_status.stdout | from_json).nodes
