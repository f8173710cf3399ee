/** Logo is a mill wheel over water. */
export const Logo = () => (
  <svg
    class="logo"
    viewBox="0 0 24 24"
    fill="none"
    stroke="currentColor"
    stroke-width="1.8"
    stroke-linecap="round"
    aria-hidden="true"
  >
    <circle cx="12" cy="10" r="6.2" />
    <path d="M12 3.8v12.4M5.8 10h12.4M7.600 5.600l8.800 8.800M16.400 5.600l-8.800 8.800M2 20q2.500 0 5-1.600 2.500 1.600 5 1.600t5-1.600q2.500 1.600 5 1.600" />
  </svg>
);
