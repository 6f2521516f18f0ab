---
- name: Generate the nodes' configuration and certificates
  ansible.builtin.command:
    argv: "{{ ['witnessctl', 'witness', 'init', '--dir', witnessd_authority]
      + groups[witnessd_nodes] | map('regex_replace', '^(.*)$', '\\1=\\1') }}"
  delegate_to: localhost
  become: false
  run_once: true
  register: witnessd_initialized
  changed_when: "' 0 files are new' not in witnessd_initialized.stdout"

- name: Copy the configuration and certificates to the node
  ansible.builtin.copy:
    src: "{{ witnessd_authority }}/etc/{{ inventory_hostname }}/witnessd/"
    dest: /etc/witnessd/
    owner: witnessd
    group: witnessd
    mode: preserve

- name: Start the node
  ansible.builtin.systemd:
    name: witnessd
    enabled: true
    state: started
