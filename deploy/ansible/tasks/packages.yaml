---
- name: Copy the packages
  ansible.builtin.copy:
    src: "{{ item }}"
    dest: /var/cache/witnessd/
    mode: "0644"
  loop: "{{ witnessd_files }}"
  register: witnessd_copied

- name: Install the packages with apt
  ansible.builtin.apt:
    deb: "/var/cache/witnessd/{{ item | basename }}"
  loop: "{{ witnessd_files }}"
  when: ansible_facts.pkg_mgr == 'apt'

- name: Install the packages with dnf
  ansible.builtin.dnf:
    name: "{{ witnessd_files | map('basename') | map('regex_replace', '^', '/var/cache/witnessd/') | list }}"
    disable_gpg_check: true
  when: ansible_facts.pkg_mgr != 'apt'
